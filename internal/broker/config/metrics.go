package config

// Metrics configures the endpoint for Prometheus. docs/broker/METRICS.md describes it.
type Metrics struct {
	Enabled bool   // metricsExporterType=PROM
	Host    string // metricsPromExporterHost; empty: that of Config.Listen
	Port    string // metricsPromExporterPort
	Labels  string // metricsLabel
}

// DefaultMetricsPort is the port if [Metrics.Port] is empty.
const DefaultMetricsPort = "5557"
