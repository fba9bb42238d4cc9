package doctor

import "context"

func (k *checkup) checkTags(context.Context) {}
