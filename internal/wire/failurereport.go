package wire

import (
	"encoding/json"
	"fmt"
)

// InfoFailureReports is the key in RunningInfo.Properties under which our consumers with handlers list
// a [FailureReport] for each topic. Other members lack the key.
const InfoFailureReports = "failureReports"

// FailureReport says how a member's handler fares with a topic. Durations are in ms, because clocks differ.
type FailureReport struct {
	Topic string `json:"topic"` // with the namespace

	// Attempts in about the last minute. Those for messages from the retry topic count for that topic.
	Failed    int64 `json:"failed,omitempty"`
	Succeeded int64 `json:"succeeded,omitempty"`

	Error        string `json:"error,omitempty"`        // of the last failure
	FailedAgo    int64  `json:"failedAgo,omitempty"`    // 0: never
	SucceededAgo int64  `json:"succeededAgo,omitempty"` // also with a retry of any topic; up to 10 s too small; 0: never

	// Streak counts the messages that have failed in a row, but for a stray success. It is 0 if
	// they are too few to blame the handler, or the last attempt has succeeded.
	Streak    int64 `json:"streak,omitempty"`
	StreakFor int64 `json:"streakFor,omitempty"` // until the last failure, or until now if messages were given up
}

// EncodeFailureReports returns the value for [InfoFailureReports].
func EncodeFailureReports(all []FailureReport) string {
	text, _ := json.Marshal(all) // strings and numbers cannot fail
	return string(text)
}

// DecodeFailureReports reads that value.
func DecodeFailureReports(text string) (all []FailureReport, err error) {
	if err := Unmarshal([]byte(text), &all); err != nil {
		return nil, fmt.Errorf("reports about failures: %w", err)
	}
	return all, nil
}
