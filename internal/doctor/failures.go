package doctor

import "github.com/gorocketmq/rocketmq/admin"

func (k *checkup) checkFailures(admin.Diagnosis) {}
