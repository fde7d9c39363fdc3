// Package fdlimit reads the process's limit on open files, which client connections and sstables share.
package fdlimit
