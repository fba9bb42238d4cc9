package broker

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
)

// retentionFile is in the config folder. It only exists once the retention has been raised.
const retentionFile = "retention.json"

// retention saves the changes of a running broker that keep messages longer. If a restart forgot them, it
// would delete those messages. Changes that delete sooner end with the process, like all other settings.
//
// It is not one of the tables, because those are loaded when the store and its cleaner already run.
// After the start, Broker.changing guards it.
type retention struct {
	files      persist.Files
	configured config.Config           // without any change
	saved      map[string]config.Raise // what the file has
}

// restoreRetention applies the saved changes to cfg. It must be called before the store is opened.
func restoreRetention(cfg *config.Config) (*retention, error) {
	r := &retention{files: persist.In(cfg.Store.FS, configDir(cfg)), configured: *cfg}
	_, err := persist.Load(r.files, retentionFile, func(data []byte) error {
		var saved map[string]config.Raise
		if err := json.Unmarshal(data, &saved); err != nil {
			return err
		}
		raised, err := r.configured.WithRaises(saved)
		if err != nil {
			return err
		}
		r.saved, *cfg = saved, *raised
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("state files in %s: %w", configDir(cfg), err)
	}
	return r, nil
}

// save makes the file agree with the current configuration.
func (r *retention) save(current *config.Config) error {
	raises := current.RaisesOver(&r.configured)
	if maps.Equal(raises, r.saved) {
		return nil
	}
	data, err := json.Marshal(raises)
	if err != nil {
		return err
	}
	if err := persist.Save(r.files, retentionFile, persist.Indent(data)); err != nil {
		return err
	}
	r.saved = raises
	return nil
}
