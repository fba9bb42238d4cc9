package elect

// rule is a rule of the protocol. Tests break one at a time, to prove that they would notice.
type rule uint8

const (
	saveVote rule = iota + 1
	flushRecords
	flushUnits
	answerAfterSaving
	removeReplacedRecords
	removeRecordsWithoutUnit
	resignBeforeFollowing
	newIDAfterPowerLoss
	newIDIfFilesDisagree
	newIDIfEntriesAreMissing
	ignoreFormerID
	serveWhenEstablished
	foundWithAllPeers
	founderWithLogVotesAlone
	endOfRules
)

// obeys is always true outside the tests of this package.
func (c *Config) obeys(r rule) bool { return c.broken != r }
