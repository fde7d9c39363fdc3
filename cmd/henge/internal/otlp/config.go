package otlp

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// environment holds the process's environment variables, as NAME=value.
type environment []string

func (env environment) get(name string) string {
	for _, entry := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// option returns an exporter option. The variable for traces overrides the one for all signals.
func (env environment) option(name string) string {
	return cmp.Or(env.get("OTEL_EXPORTER_OTLP_TRACES_"+name), env.get("OTEL_EXPORTER_OTLP_"+name))
}

// collector returns the URL to export to: explicit if it is not nil, or else the endpoint in the environment. It
// returns nil if tracing is off.
func (env environment) collector(explicit *url.URL) (*url.URL, error) {
	exporters := cmp.Or(env.get("OTEL_TRACES_EXPORTER"), "otlp")
	protocol := cmp.Or(env.option("PROTOCOL"), "http/protobuf")
	switch {
	case explicit != nil:
		return explicit, nil
	case env.option("ENDPOINT") == "", strings.EqualFold(env.get("OTEL_SDK_DISABLED"), "true"), !strings.Contains(exporters, "otlp"):
		return nil, nil
	case protocol != "http/protobuf":
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL is %q: only http/protobuf is supported", protocol)
	}

	to, err := Parse(env.option("ENDPOINT"))
	if err != nil {
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_ENDPOINT: %w", err)
	}
	if exact := env.get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"); exact != "" {
		return url.Parse(exact) // unlike the endpoint for all signals, this one gets no path appended
	}
	return to, nil
}

// configure applies the environment to e, and to the TLS configuration of its transport.
func (env environment) configure(e *Exporter, config *tls.Config) (err error) {
	e.headers, err = parsePairs(env.option("HEADERS"))
	if err != nil {
		return fmt.Errorf("OTEL_EXPORTER_OTLP_HEADERS: %w", err)
	}
	e.attributes, err = parsePairs(env.get("OTEL_RESOURCE_ATTRIBUTES"))
	if err != nil {
		return fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}

	// OTEL_SERVICE_NAME takes precedence over the resource attribute, as OpenTelemetry specifies.
	e.attributes["service.name"] = cmp.Or(env.get("OTEL_SERVICE_NAME"), e.attributes["service.name"], "henge")

	e.compress = strings.EqualFold(env.option("COMPRESSION"), "gzip")
	if text := env.option("TIMEOUT"); text != "" {
		millis, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return fmt.Errorf("OTEL_EXPORTER_OTLP_TIMEOUT is %q: want a number of milliseconds", text)
		}
		e.client.Timeout = time.Duration(millis) * time.Millisecond
	}

	if path := env.option("CERTIFICATE"); path != "" {
		pem, err := os.ReadFile(path)
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("OTEL_EXPORTER_OTLP_CERTIFICATE: %w", cmp.Or(err, errors.New("no PEM certificate found")))
		}
	}

	cert := env.option("CLIENT_CERTIFICATE")
	key := env.option("CLIENT_KEY")
	if cert != "" || key != "" {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return fmt.Errorf("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return nil
}

// parsePairs parses a list of the form "a=1,b=2" with percent-encoded values. Errors do not quote the list, because it
// may contain credentials.
func parsePairs(list string) (map[string]string, error) {
	pairs := make(map[string]string)
	for i, item := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
		name, encoded, found := strings.Cut(item, "=")
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		name = strings.TrimSpace(name)
		if !found || name == "" || err != nil {
			return nil, fmt.Errorf("item %d is invalid: want NAME=VALUE with a percent-encoded value", i+1)
		}
		pairs[name] = value
	}
	return pairs, nil
}
