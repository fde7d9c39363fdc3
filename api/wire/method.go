package wire

// Method is the request header that makes a POST stand for a PUT or DELETE. When a connection breaks, proxies such as
// nginx resend those two methods to another node, but not a POST.
const Method = "Henge-Method"
