package config

// retentionKeys are the live keys that decide when messages are deleted. Each function reports
// whether the key's value in a keeps messages longer than its value in b.
func retentionKeys() map[string]func(a, b *Config) bool {
	return map[string]func(a, b *Config) bool{
		"fileReservedTime":            func(a, b *Config) bool { return a.Store.FileReserved > b.Store.FileReserved },
		"deleteWhen":                  func(a, b *Config) bool { return len(a.Store.DeleteHours) < len(b.Store.DeleteHours) },
		"diskMaxUsedSpaceRatio":       func(a, b *Config) bool { return a.Store.DiskMaxPercent > b.Store.DiskMaxPercent },
		"diskSpaceCleanForciblyRatio": func(a, b *Config) bool { return a.Store.DiskCleanPercent > b.Store.DiskCleanPercent },
		"cleanFileForciblyEnable":     func(a, b *Config) bool { return a.Store.NoForcedClean && !b.Store.NoForcedClean },
	}
}

// A Raise is a change of a running broker that keeps messages longer than its configuration says.
type Raise struct {
	From string `json:"from"` // the value in broker.conf, or the default
	To   string `json:"to"`
}

// RaisesOver returns, by key, the settings with which c keeps messages longer than configured does.
// Both configurations must be complete.
func (c *Config) RaisesOver(configured *Config) map[string]Raise {
	raises, keepsLonger := map[string]Raise{}, retentionKeys()
	for _, s := range settings() {
		if longer := keepsLonger[s.key]; longer != nil && longer(c, configured) {
			raises[s.key] = Raise{From: s.get(configured), To: s.get(c)}
		}
	}
	return raises
}

// WithRaises returns a copy of a complete configuration with the raises of an earlier run. It leaves
// out those whose key has another value in broker.conf by now, because that edit is the later decision.
func (c *Config) WithRaises(raises map[string]Raise) (*Config, error) {
	values, keys := map[string]string{}, retentionKeys()
	for _, s := range settings() {
		if r, raised := raises[s.key]; raised && keys[s.key] != nil && r.From == s.get(c) {
			values[s.key] = r.To
		}
	}
	return c.With(values)
}
