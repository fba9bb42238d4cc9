//go:build !unix

package remoting

import "math"

func maxOpenFiles() uint64 { return math.MaxUint64 }
