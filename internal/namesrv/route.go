package namesrv

import (
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Routes.
//
//	105 GET_ROUTEINFO_BY_TOPIC
//	    reads    topic, acceptStandardJsonOnly, __ZONE_MODE, __ZONE_NAME
//	    answers  0 with TopicRouteData, 17 if no live broker has the topic
//	             (Apache's remark), 1 if the topic is missing
//	    format   standard JSON for clients of 4.9.4 and later and for those that
//	             request it, otherwise, and for routes of one zone, fastjson's dialect
//	    order    that of Java's HashMap of the names: broker-b, broker-c, broker-a
//
// Unlike Apache: the order depends only on the names. Apache lists names of one hash bucket in
// the order of their registration, and keeps the larger table of a topic that once had more
// than 12 brokers. filterServerTable is always empty (filter servers were removed in 4.3).
// Static topics (topicQueueMappingByBroker) are not supported.
// As by default in Apache, a slave is never presented as master (supportActingMaster), and
// routes are answered immediately after the start (needWaitForService).

// strictJSONSince is the first client version that gets standard JSON from Apache: V4_9_4.
const strictJSONSince = 401

func (s *Server) getRoute(r *remoting.Request) {
	var q wire.RouteRequest
	f := r.Frame()
	if !read(r, &q) {
		return
	}
	var body []byte
	if zone := f.Text("__ZONE_NAME"); zone != "" && f.Bool("__ZONE_MODE") {
		body = s.tables.zoneRoute(q.Topic, zone)
	} else {
		body = s.tables.route(q.Topic, q.StandardJSONOnly || f.Version >= strictJSONSince)
	}
	if body == nil {
		r.Reply(wire.RespTopicNotExist, "No topic route info in name server for the topic: "+q.Topic+
			"\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details.", nil, nil)
		return
	}
	r.Reply(wire.RespSuccess, "", nil, body)
}
