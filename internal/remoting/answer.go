package remoting

import "time"

// Answer describes an answered request, for [Config.OnAnswer].
type Answer struct {
	Request, Response int32 // codes
	Took              time.Duration
	Oneway            bool // the response was not sent
	Late              bool // it was answered by a worker or through a [Replier]
}

// origin is what an [Answer] needs to know of its request.
type origin struct {
	code int32
	read int64 // ns on the time scale of the connection
}

func (p Replier) report(a Responder, late bool) {
	c := p.c
	took := time.Duration(nanos(c.base, c.cfg.Clock.Now()) - p.origin.read)
	c.cfg.OnAnswer(Answer{Request: p.origin.code, Response: a.ResponseCode(), Took: took, Oneway: p.oneway, Late: late})
}
