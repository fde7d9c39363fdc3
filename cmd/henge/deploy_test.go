package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/hengedb/henge/cmd/henge/internal/config"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

const deployDir = "../../docs/deploy"

// The systemd, Compose and Kubernetes examples all configure a three-node cluster with a secret.
func TestDeploy_ExampleConfigs(t *testing.T) {
	var set struct {
		Spec struct {
			Template struct {
				Spec struct {
					Containers []struct {
						Args []string
						Env  []struct{ Name, Value string }
					}
				}
			}
		}
	}
	file, err := os.Open(filepath.Join(deployDir, "kubernetes.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close() //nolint:errcheck // read-only
	for documents := yaml.NewDecoder(file); len(set.Spec.Template.Spec.Containers) == 0; {
		if err := documents.Decode(&set); err != nil {
			t.Fatalf("no container in the manifest: %v", err)
		}
	}
	container, environ := set.Spec.Template.Spec.Containers[0], map[string][]string{}
	for _, v := range container.Env {
		environ["kubernetes"] = append(environ["kubernetes"], v.Name+"="+v.Value)
	}

	var compose struct {
		Services map[string]struct{ Environment map[string]string }
	}
	must.Do(t, yaml.Unmarshal([]byte(readManualPage(t, "deploy/compose.yaml")), &compose))
	for name, value := range compose.Services["h3"].Environment {
		environ["compose"] = append(environ["compose"], name+"="+value)
	}

	for name, args := range map[string][]string{
		"compose":    nil,
		"systemd":    {"--config", filepath.Join(deployDir, "henge.yaml")},
		"kubernetes": container.Args[1:],
	} {
		a := &app{}
		var f serveFlags
		flags := a.rootCommand().PersistentFlags()
		f.addFlags(flags)
		if err := flags.Parse(args); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := config.Apply(flags, environ[name], func(warning string) { t.Errorf("%s: %s", name, warning) }); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		f.listenOnAllInterfaces(flags)
		if f.opts.Expect != 3 || len(slices.Compact(f.opts.Join)) != 3 || f.opts.SecretFile == "" || f.opts.HTTP != ":7420" {
			t.Errorf("%s: want a three-node cluster with a secret, got %+v", name, f.opts)
		}
	}
}

// Every metric that the alerts, the dashboard and the manual mention exists.
func TestDeploy_MetricsExist(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "greeting", "hello")
	shown := httpGet(t, s.url+"/metrics") +
		"\nhenge_certificate_expiry_seconds \nhenge_denied_total " + // only with a secret
		"\nhenge_member_slow \nhenge_member_round_trip_seconds " + // only with peers
		"\nhenge_token_expiry_timestamp_seconds " + // only with a token that expires soon
		"\nhenge_bucket_quota_used_ratio " + // only with a quota
		"\nhenge_embedded_call_seconds_bucket \nhenge_embedded_call_seconds_count \nhenge_embedded_failures_total " + // only when embedded
		"\nhenge_spans_dropped_total " + // only with --otlp
		"\nhenge_redis_commands_total \nhenge_redis_unsupported_commands " // only with --redis
	for _, name := range []string{"deploy/alerts.yml", "deploy/grafana.json", "operations.md"} {
		metrics := regexp.MustCompile(`\bhenge_[a-z0-9_]+`).FindAllString(readManualPage(t, name), -1)
		if len(metrics) < 8 {
			t.Errorf("%s names %d metrics", name, len(metrics))
		}
		for _, metric := range metrics {
			if !strings.Contains(shown, "\n"+metric+" ") && !strings.Contains(shown, "\n"+metric+"{") {
				t.Errorf("%s mentions unknown metric %s", name, metric)
			}
		}
	}
}

func TestDeploy_EveryAlertHasRunbook(t *testing.T) {
	alerts, runbooks := readManualPage(t, "deploy/alerts.yml"), readManualPage(t, "troubleshooting.md")
	for _, rule := range strings.Split(alerts, "- alert: ")[1:] {
		name, _, _ := strings.Cut(rule, "\n")
		if !strings.Contains(rule, "/docs/troubleshooting.md#"+strings.ToLower(name)+"\n") || !strings.Contains(runbooks, "\n### "+name+"\n") {
			t.Errorf("alert %s does not link to its section of troubleshooting.md", name)
		}
	}
}

// dashboardPanel is a panel, or a collapsed row of them.
type dashboardPanel struct {
	Title   string
	Targets []struct{ Expr, Interval string }
	Panels  []dashboardPanel
}

// Every query selects one cluster. A rate needs several samples, which $__rate_interval has only if the query's minimum
// step is the scrape interval. That must default to Prometheus's minute, because Grafana otherwise assumes 15 seconds.
func TestDeploy_DashboardQueries(t *testing.T) {
	var dashboard dashboardPanel
	text := readManualPage(t, "deploy/grafana.json")
	must.Do(t, json.Unmarshal([]byte(text), &dashboard))
	if !regexp.MustCompile(`"name": "scrape_interval".*"value": "1m"`).MatchString(text) {
		t.Error("the scrape interval does not default to a minute")
	}

	panels := dashboard.Panels
	for _, row := range dashboard.Panels {
		panels = append(panels, row.Panels...)
	}

	shortWindow := regexp.MustCompile(`\[(\d+s|[123]m)\]`)
	metric := regexp.MustCompile(`\b(henge|process)_\w+`)
	for _, panel := range panels {
		for _, query := range panel.Targets {
			if shortWindow.MatchString(query.Expr) || strings.Contains(query.Expr, "$__rate_interval") && query.Interval != "$scrape_interval" {
				t.Errorf("panel %q is empty with one sample a minute: %+v", panel.Title, query)
			}
			if len(metric.FindAllString(query.Expr, -1)) != strings.Count(query.Expr, `{cluster=~"$cluster"`) {
				t.Errorf("panel %q mixes clusters: %s", panel.Title, query.Expr)
			}
		}
	}
}

// The backup volume holds the retained daily backups of a full node, the one before them and the one being written.
func TestDeploy_BackupVolumeFits(t *testing.T) {
	pattern := regexp.MustCompile(`(?s)storage: (\d+)Gi.*storage: (\d+)Gi.*schedule: "\d+ \d+ \* \* \*".*--keep=(\d+)d`)
	match := pattern.FindStringSubmatch(readManualPage(t, "deploy/kubernetes.yaml"))
	if match == nil {
		t.Fatal("the manifest lacks two volumes and a daily backup")
	}

	number := func(i int) int { return must.Get(strconv.Atoi(match[i]))(t) }
	if data, volume, days := number(1), number(2), number(3); volume < (days+2)*data {
		t.Errorf("%d GiB do not hold the backups of %d GiB for %d days", volume, data, days)
	}
}

// Without a startup probe, the liveness probe would kill a pod whose recovery is slow, at every attempt.
func TestDeploy_StartupProbe(t *testing.T) {
	manifest := readManualPage(t, "deploy/kubernetes.yaml")
	if strings.Count(manifest, "startupProbe:") != strings.Count(manifest, "livenessProbe:") {
		t.Error("a container has a liveness probe but no startup probe")
	}
}
