package admin

import "context"

// Failures says how often the handlers of a group fail.
type Failures struct{}

func (s *diagnosing) addFailures(context.Context, []*examination) {}
