package console

import (
	"encoding/json"
	"time"
)

// chart is drawn by static/charts.js.
type chart struct {
	ID, Title string `json:"-"`

	Labels []string    `json:"labels"`
	Points [][]float64 `json:"points"` // Unix seconds, then a value for each label
	// Step is the width of a bar in seconds. If it is 0, there is one point, which the browser
	// joins with those of earlier refreshes.
	Step float64 `json:"step"`
}

// liveChart returns a chart of present values.
func liveChart(id, title string, labels []string, values ...float64) chart {
	return chart{ID: id, Title: title, Labels: labels, Points: [][]float64{append([]float64{float64(time.Now().Unix())}, values...)}}
}

// JSON returns the data for the browser.
func (c chart) JSON() (string, error) {
	text, err := json.Marshal(c)
	return string(text), err
}
