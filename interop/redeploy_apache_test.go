//go:build interop

package interop

import (
	"slices"
	"sync"
	"testing"
)

func TestRedeploymentAtApache(t *testing.T) {
	candidates := slices.DeleteFunc(slices.Clone(sites), func(s site) bool {
		wanted := s.name == "plain" || s.name == "grpc" && *allCells || s.name == "acl" && s.version != "5.5.0"
		return !wanted || !slices.Contains(versions, s.version)
	})
	for _, s := range oneOrAll(t, "", candidates...) {
		t.Run(s.name+"-"+s.version, func(t *testing.T) {
			var running sync.WaitGroup
			for _, d := range s.start(t, &apacheSite{version: s.version}) {
				if d.port == sharedPort {
					continue
				}
				for _, load := range redeployLoads {
					running.Go(func() {
						t.Run(d.column+" "+load.name, func(t *testing.T) { newTrial(t, d).redeploys(load) })
					})
				}
			}
			running.Wait()
		})
	}
}
