package workload

import (
	"fmt"
	"time"
)

// Options describe the clients that work while faults go on. The zero value is six clients on eight
// keys.
//
// Half of the keys are careful: every write there says which values it saw, by the context or the
// ETag of its client's own read. So checkers need no other witness. On the other keys some writes
// say nothing and replace the values that their coordinator holds. Clients send these to replicas
// of the key only, and the context of the receipt tells what they have replaced.
type Options struct {
	Bucket  string        // empty is "default"
	Clients int           // 0 is 6
	First   int           // the number of the first client: loads that share a history share no client
	Keys    int           // 0 is 8
	Careful bool          // all keys are: who keeps a key may change during the run
	Strict  bool          // half of the operations are, and all of those on one key
	Usual   bool          // no read asks for another number of answers than its bucket
	Mortal  bool          // many writes delete, and many values expire
	Size    int           // the least size of a value in bytes
	Pause   time.Duration // typical, between two operations of a client; 0 is 200 ms
}

// EnsureDefaults fills in what may be left zero.
func (o *Options) EnsureDefaults() {
	if o.Bucket == "" {
		o.Bucket = "default"
	}
	if o.Clients == 0 {
		o.Clients = 6
	}
	if o.Keys == 0 {
		o.Keys = 8
	}
	if o.Pause == 0 {
		o.Pause = 200 * time.Millisecond
	}
}

// AllKeys lists the careful keys and then the others.
func (o *Options) AllKeys() []string {
	careful, careless := o.keys()
	return append(careful, careless...)
}

func (o *Options) keys() (careful, careless []string) {
	for i := range o.Keys {
		if o.Strict && i == 0 {
			careful = append(careful, strictKey)
		} else if o.Careful {
			careful = append(careful, fmt.Sprintf("careful-%d", i))
		} else if i%2 == 0 {
			careful = append(careful, fmt.Sprintf("careful-%d", i/2))
		} else {
			careless = append(careless, fmt.Sprintf("careless-%d", i/2))
		}
	}
	return careful, careless
}

// strictKey is the key on which all operations are strict, and nothing expires.
const strictKey = "strict"
