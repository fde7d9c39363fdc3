package request

// Top lists the cluster's busiest keys and clients during a short sample, busiest first. Because nodes count in bounded
// memory, a rate can be too low by about 1% of all traffic.
type Top struct {
	// Keys counts reads and writes through every API, including embedded calls.
	Keys []TopKey `json:"keys"`
	// Tokens counts HTTP requests for data, batch items and Redis commands by their caller, which is "token NAME",
	// "administrator" or "anonymous", as in the audit log.
	Tokens []TopClient `json:"tokens"`
	// Addresses counts the same requests as Tokens by their source address, without the port.
	Addresses []TopClient `json:"addresses"`
	// Missing has the names of the members whose requests are not included.
	Missing []string `json:"missing,omitempty"`
}

// TopKey is the traffic of one key.
type TopKey struct {
	Bucket    string  `json:"bucket"`               // the key's bucket
	Key       string  `json:"key,omitempty"`        // the key, if it is valid UTF-8
	BinaryKey []byte  `json:"key_base64,omitempty"` // the key otherwise
	Reads     float64 `json:"reads"`                // per second
	Writes    float64 `json:"writes"`               // per second
	Share     float64 `json:"share"`                // the fraction of all reads and writes
}

// TopClient is the traffic of one token or address.
type TopClient struct {
	Name     string  `json:"name"`     // the caller or the address
	Requests float64 `json:"requests"` // per second
	Share    float64 `json:"share"`    // the fraction of all clients' requests
}
