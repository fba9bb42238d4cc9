package doctor

import "context"

func (k *checkup) checkTransactions(context.Context) {}
