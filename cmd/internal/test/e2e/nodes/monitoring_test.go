package nodes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
)

const (
	deployDir     = "../../../../../deploy"
	prometheusDir = deployDir + "/prometheus"
)

// scrapeLabels are added by Prometheus to every series.
var scrapeLabels = []string{"job", "instance", "cluster"}

// notScraped are metrics that a healthy node without certificates does not have, with the reason why alerts
// and dashboards may still use them.
var notScraped = map[string]string{
	`up`: "Prometheus makes it for each target",
	`snipdb_certificate_expiry_timestamp_seconds`:           "this node has no certificates; see TestClusterWithCertificates",
	`snipdb_httpapi_request_duration_seconds{status="5xx"}`: "a healthy node has no 5xx",
}

// series has the labels of a metric with their values.
type series map[string]map[string]bool

// scrape returns the metrics of a node by their names in PromQL: a histogram x is x_bucket, x_sum and
// x_count.
func scrape(t *testing.T) map[string]series {
	t.Helper()
	text := metricsOfNode(t)
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]series{}
	add := func(name, label, value string) {
		if all[name] == nil {
			all[name] = series{}
		}
		if all[name][label] == nil {
			all[name][label] = map[string]bool{}
		}
		all[name][label][value] = true
	}
	for name, family := range families {
		for _, metric := range family.GetMetric() {
			names := []string{name}
			switch {
			case metric.GetHistogram() != nil:
				names = []string{name + "_bucket", name + "_sum", name + "_count"}
				for _, b := range metric.GetHistogram().GetBucket() {
					add(name+"_bucket", "le", fmt.Sprint(b.GetUpperBound()))
				}
			case metric.GetSummary() != nil:
				for _, q := range metric.GetSummary().GetQuantile() {
					add(name, "quantile", fmt.Sprint(q.GetQuantile()))
				}
			}
			for _, n := range names {
				if all[n] == nil {
					all[n] = series{}
				}
				for _, label := range metric.GetLabel() {
					add(n, label.GetName(), label.GetValue())
				}
			}
		}
	}
	return all
}

// metricsOfNode starts a node in this process, uses it, and returns its metrics.
func metricsOfNode(t *testing.T) []byte {
	t.Helper()
	const embedders = "embedders: {e: {url: 'http://127.0.0.1:1/v1/embeddings', model: m, dimensions: 2}}\n"
	config, _, err := nodetest.LoadConfig(t, embedders, nil, "--node-id", "n1", "--data-dir", t.TempDir(), "--profile", "small",
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--disk-low-bytes", "1MiB", "--log-level", "warn")
	if err != nil {
		t.Fatal(err)
	}
	url, stop := nodetest.Start(t, config, io.Discard)
	defer func() {
		if err := stop(); err != nil {
			t.Errorf("the node did not stop cleanly: %v", err)
		}
	}()
	const doc = "/v1/collections/c/docs/d"
	for _, r := range [][3]string{
		{"PUT", doc, `{"content":["a","b"]}`},
		{"GET", doc, ""}, {"GET", doc + "?consistency=linearizable", ""},
		{"GET", doc + "?consistency=bounded&max_staleness=5s", ""}, {"GET", doc + "?consistency=session&min_index=1", ""},
		{"POST", "/v1/collections/c/search", `{"text":"a"}`}, {"POST", "/v1/cluster/snapshot", ""},
	} {
		nodetest.Request(t, r[0], url+r[1], r[2])
	}
	return nodetest.Request(t, "GET", url+"/metrics", "")
}

// alert is one rule for Prometheus.
type alert struct {
	Alert       string            `yaml:"alert"`
	Expr        string            `yaml:"expr"`
	For         string            `yaml:"for"`
	Labels      map[string]string `yaml:"labels"`
	Annotations map[string]string `yaml:"annotations"`
}

// readYAML reads a file. Unknown keys are errors.
func readYAML(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.UnmarshalWithOptions(text, into, yaml.Strict()); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

// readAlerts reads alerts.yml in a directory.
func readAlerts(t *testing.T, dir string) []alert {
	t.Helper()
	var file struct {
		Groups []struct {
			Name  string  `yaml:"name"`
			Rules []alert `yaml:"rules"`
		} `yaml:"groups"`
	}
	readYAML(t, filepath.Join(dir, "alerts.yml"), &file)
	var all []alert
	for _, group := range file.Groups {
		all = append(all, group.Rules...)
	}
	if len(all) < 3 {
		t.Fatalf("%s: found only %d alerts", dir, len(all))
	}
	return all
}

// dashboardExpressions checks the dashboard's layout and returns its expressions by panel title.
func dashboardExpressions(t *testing.T) map[string][]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(deployDir, "grafana/dashboards/snipdb.json"))
	if err != nil {
		t.Fatal(err)
	}
	type target struct {
		Expr       string
		Datasource struct{ UID string }
	}
	var board struct {
		Panels []struct {
			ID          int
			Type, Title string
			GridPos     struct{ X, Y, W, H int }
			Targets     []target
		}
		Annotations struct{ List []target }
		Templating  struct{ List []struct{ Name, Type string } }
	}
	if err := json.Unmarshal(text, &board); err != nil {
		t.Fatal(err)
	}
	if len(board.Templating.List) == 0 || board.Templating.List[0].Type != "datasource" {
		t.Error("the dashboard's first variable is not the data source")
	}
	all, ids, rows := map[string][]string{}, map[int]bool{}, 0
	take := func(title string, of target) {
		if of.Datasource.UID != "${datasource}" {
			t.Errorf("panel %q uses the data source %q, not the chosen one", title, of.Datasource.UID)
		}
		all[title] = append(all[title], of.Expr)
	}
	for _, panel := range board.Panels {
		if ids[panel.ID] || panel.GridPos.W == 0 || panel.GridPos.X+panel.GridPos.W > 24 {
			t.Errorf("panel %q has a duplicate id (%d), or is outside of the 24 columns: %+v", panel.Title, panel.ID,
				panel.GridPos)
		}
		ids[panel.ID] = true
		if panel.Type == "row" {
			rows++
			continue
		}
		if len(panel.Targets) == 0 || all[panel.Title] != nil {
			t.Errorf("panel %q has no query, or a duplicate title", panel.Title)
		}
		for _, of := range panel.Targets {
			take(panel.Title, of)
		}
	}
	for _, of := range board.Annotations.List {
		if of.Expr != "" {
			take("annotations", of)
		}
	}
	if rows != 9 {
		t.Errorf("the dashboard has %d rows", rows)
	}
	return all
}

// Every metric, label and label value in alerts, dashboard and documentation exists on a real node, and
// every metric is used by an alert or panel.
func TestMonitoringUsesMetricsThatExist(t *testing.T) {
	t.Parallel()
	shown := scrape(t)
	used := map[string]bool{}
	for _, a := range readAlerts(t, prometheusDir) {
		for _, problem := range checkExpression(shown, a.Expr, used) {
			t.Errorf("alert %s: %s", a.Alert, problem)
		}
	}
	for title, expressions := range dashboardExpressions(t) {
		for _, text := range expressions {
			for _, problem := range checkExpression(shown, text, used) {
				t.Errorf("panel %q: %s", title, problem)
			}
		}
	}
	// Documentation names a histogram without _bucket.
	for _, problem := range checkPage(t, "../../../../../deploy/manual/reference/ROCKSDB.md", shown) {
		t.Error(problem)
	}
	for name := range notScraped {
		if !used[name] {
			t.Errorf("notScraped has %s, but nothing uses it", name)
		}
	}
	for name := range shown {
		base := strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_sum"), "_count")
		if strings.HasPrefix(name, "snipdb_") && !used[name] && !used[base+"_bucket"] && !used[base+"_count"] {
			t.Errorf("no panel and no alert uses %s: remove the metric or add a panel", name)
		}
	}
	// The check itself must be able to fail.
	for _, wrong := range []string{
		`snipdb_no_such_metric`, `snipdb_cluster_refusals_total{cause="x"}`,
		`snipdb_cluster_refusals_total{reason="no_such"}`,
		`snipdb_cluster_refusals_total{reason=~"disk_low|no_such"}`, `sum by (colour) (snipdb_cluster_refusals_total)`,
		`snipdb_cluster_commit_seconds`,
	} {
		if len(checkExpression(shown, wrong, map[string]bool{})) == 0 {
			t.Errorf("%s was accepted", wrong)
		}
	}
}

// inBackticks matches metrics in Markdown, with their labels, but no prefixes such as `snipdb_storage_`.
var inBackticks = regexp.MustCompile("`((?:snipdb|process|go)_[a-z0-9_]*[a-z0-9])({[^}]*})?`")

// checkPage checks the metrics that a page names, and their labels.
func checkPage(t *testing.T, path string, shown map[string]series) (problems []string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	names := inBackticks.FindAllStringSubmatch(string(text), -1)
	if len(names) == 0 {
		t.Errorf("found no metrics in %s", path)
	}
	for _, m := range names {
		name := m[1]
		if shown[name] == nil && shown[name+"_bucket"] != nil {
			name += "_bucket"
		}
		for _, problem := range checkExpression(shown, name+m[2], map[string]bool{}) {
			problems = append(problems, fmt.Sprintf("%s: %s", filepath.Base(path), problem))
		}
	}
	return problems
}

func TestCheckPage(t *testing.T) {
	shown := map[string]series{"snipdb_a_total": {"kind": {"data": true}}, "snipdb_b_seconds_bucket": {}}
	for text, want := range map[string]int{
		"`snipdb_a_total` and `snipdb_b_seconds`": 0, "`snipdb_a_total{kind=\"data\"}`, all of `snipdb_a_`": 0,
		"`snipdb_c`": 1, "`snipdb_a_total{kind=\"blob\"}` and `process_c`": 2, "`snipdb_a_total{colour=\"red\"}`": 1,
	} {
		path := filepath.Join(t.TempDir(), "README.md")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if problems := checkPage(t, path, shown); len(problems) != want {
			t.Errorf("%s: %q, want %d problems", text, problems, want)
		}
	}
}

// checkExpression returns what is wrong with an expression, and adds its metrics to used.
func checkExpression(shown map[string]series, text string, used map[string]bool) (problems []string) {
	e, err := parseExpression(text)
	if err != nil {
		return []string{fmt.Sprintf("%v in %s", err, text)}
	}
	known := append(slices.Clone(scrapeLabels), "group") // not all metrics of the default shard have it
	for _, s := range e.selectors {
		used[s.metric] = true
		if notScraped[s.metric] != "" {
			continue
		}
		labels, ok := shown[s.metric]
		if !ok {
			problems = append(problems, "there is no metric "+s.metric)
			continue
		}
		for label := range labels {
			known = append(known, label)
		}
		for _, m := range s.matchers {
			problems = append(problems, checkMatcher(s.metric, labels, m, used)...)
		}
	}
	for _, label := range e.labels {
		if !slices.Contains(known, label) {
			problems = append(problems, fmt.Sprintf("none of its metrics has the label %s: %s", label, text))
		}
	}
	return problems
}

// checkMatcher checks that the metric has the label with these values. A regular expression must be a plain
// list of alternatives. Labels that the dashboard's user chooses are not checked.
func checkMatcher(metric string, labels series, matcher [3]string, used map[string]bool) (problems []string) {
	label, operator, value := matcher[0], matcher[1], matcher[2]
	if slices.Contains(scrapeLabels, label) {
		return nil
	}
	values := []string{value}
	if strings.Contains(operator, "~") {
		values = strings.Split(value, "|")
	}
	for _, v := range values {
		base := strings.TrimSuffix(strings.TrimSuffix(metric, "_bucket"), "_count")
		exception := fmt.Sprintf("%s{%s=%q}", base, label, v)
		if notScraped[exception] != "" && labels[label] != nil {
			used[exception] = true
			continue
		}
		if !labels[label][v] {
			problems = append(problems, fmt.Sprintf("%s has no series with %s=%q", metric, label, v))
		}
	}
	return problems
}

// Each alert has a summary and a description, a link to ALERTS.md, and a test in which it fires.
func TestEveryAlertIsExplained(t *testing.T) {
	const pageName = "deploy/manual/ALERTS.md"
	alerts := map[string]bool{}
	for _, a := range readAlerts(t, prometheusDir) {
		if alerts[a.Alert] {
			t.Errorf("duplicate alert %s", a.Alert)
		}
		alerts[a.Alert] = true
		for _, key := range []string{"summary", "description"} {
			if a.Annotations[key] == "" {
				t.Errorf("%s has no %s", a.Alert, key)
			}
		}
		if !slices.Contains([]string{"critical", "warning", "info"}, a.Labels["severity"]) {
			t.Errorf("%s has the severity %q", a.Alert, a.Labels["severity"])
		}
		if want := pageName + "#" + strings.ToLower(a.Alert); a.Annotations["runbook_url"] != want {
			t.Errorf("the runbook of %s is %q; want %s", a.Alert, a.Annotations["runbook_url"], want)
		}
	}
	rules, err := os.ReadFile(filepath.Join(prometheusDir, "alerts_test.yml"))
	if err != nil {
		t.Fatal(err)
	}
	for name := range alerts {
		if !bytes.Contains(rules, []byte(`alertname="`+name+`"`)) {
			t.Errorf("alerts_test.yml has no test in which %s fires", name)
		}
	}
}

func TestMonitoringFilesParse(t *testing.T) {
	var config struct {
		RuleFiles []string `yaml:"rule_files"`
		Scrapes   []struct {
			Job     string `yaml:"job_name"`
			Path    string `yaml:"metrics_path"`
			Statics []struct {
				Targets []string          `yaml:"targets"`
				Labels  map[string]string `yaml:"labels"`
			} `yaml:"static_configs"`
		} `yaml:"scrape_configs"`
		Global map[string]string `yaml:"global"`
	}
	readYAML(t, filepath.Join(prometheusDir, "prometheus.yml"), &config)
	if len(config.Scrapes) != 1 || config.Scrapes[0].Job != "snipdb" ||
		len(config.Scrapes[0].Statics[0].Targets) != 3 {
		t.Errorf("the alerts need a job snipdb with three nodes: %+v", config.Scrapes)
	}
	if !slices.Equal(config.RuleFiles, []string{"alerts.yml"}) {
		t.Errorf("rule files %v", config.RuleFiles)
	}
	for _, name := range []string{"datasources/prometheus.yml", "dashboards/snipdb.yml"} {
		var provisioning map[string]any
		readYAML(t, filepath.Join(deployDir, "grafana/provisioning", name), &provisioning)
		if fmt.Sprint(provisioning["apiVersion"]) != "1" {
			t.Errorf("%s: apiVersion is %v", name, provisioning["apiVersion"])
		}
	}
}

// TestAlertsWithPromtool runs Prometheus's own checks and the tests of the alerts, if promtool is installed.
func TestAlertsWithPromtool(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed (Debian: prometheus)")
	}
	for _, args := range [][]string{
		{"check", "config", "prometheus.yml"},
		{"test", "rules", "alerts_test.yml"},
	} {
		command := exec.Command(promtool, args...)
		command.Dir = prometheusDir
		if out, err := command.CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}
