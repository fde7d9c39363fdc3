package wire

// Method is the request header that makes a POST stand for a PUT or DELETE. When a connection breaks, proxies such as
// nginx resend those two methods to another node, but not a POST.
//
// Release 0.13.0 cannot misread such a request. It responds with 405 if the path has no POST, after which a client sends
// the real method, and otherwise rejects the header as it does every unknown one that begins with Henge-.
const Method = "Henge-Method"
