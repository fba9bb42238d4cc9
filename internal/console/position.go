package console

import (
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// positionOf reads the fields of the template "position". Without them the position is unset.
func positionOf(v *visit) (rocketmq.Position, error) {
	switch from := v.Param("from"); from {
	case "":
		return rocketmq.Position{}, nil
	case "newest":
		return rocketmq.StrictLatest(), nil
	case "oldest":
		return rocketmq.Earliest(), nil
	case "time":
		minutes, _ := strconv.Atoi(v.Param("zone")) // UTC unless the browser says otherwise
		for _, layout := range [...]string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
			if t, err := time.ParseInLocation(layout, v.Param("time"), time.FixedZone("", 60*minutes)); err == nil {
				return rocketmq.AtTime(t), nil
			}
		}
		return rocketmq.Position{}, badInput("enter a date and a time")
	default:
		ago, err := time.ParseDuration(from)
		if err != nil {
			return rocketmq.Position{}, badInput("%q is not a position", from)
		}
		return rocketmq.AtTime(time.Now().Add(-ago)), nil
	}
}
