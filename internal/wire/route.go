package wire

import (
	"iter"
	"math"
	"strconv"
	"strings"
)

// QueueData contains the number of queues that a broker has of a topic.
type QueueData struct {
	BrokerName  string
	ReadQueues  int32
	WriteQueues int32
	Perm        int32 // Perm... bits
	SysFlag     int32 // of the topic
}

// BrokerData is one group of brokers of one name: a master and its slaves.
type BrokerData struct {
	Cluster            string
	BrokerName         string
	Addrs              map[int64]string // by broker id; 0 is the master
	EnableActingMaster bool             // 5.x
	ZoneName           string           // 5.x
}

// RouteData contains the brokers and queues of a topic: the body of GET_ROUTEINFO_BY_TOPIC (105).
type RouteData struct {
	OrderTopicConf string // broker:queues;... of an order topic, usually empty
	Queues         []QueueData
	Brokers        []BrokerData
	Static         []QueueMapping // one for each broker of a static topic; 5.x
}

// QueueMapping says which queues of a static topic a broker has (TopicQueueMappingInfo).
type QueueMapping struct {
	BrokerName string
	Scope      string
	Total      int32 // queues of the topic at all brokers
	Epoch      int64
	QueueIDs   []int32 // numbered across all brokers
}

// StaticBrokerName returns the broker name that Apache's client gives to the queues of static topics.
func StaticBrokerName(scope string) string {
	if scope == "__global__" {
		scope = strings.TrimPrefix(scope, "__")
	}
	return "__syslo__" + scope
}

// AppendJSON appends the native form, with bare numbers as keys.
func (d *RouteData) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.route(d)
	return w.b
}

// AppendStrictJSON appends the form for peers of version 401 and later and for
// those that ask for it: keys quoted, ASCII only.
func (d *RouteData) AppendStrictJSON(dst []byte) []byte {
	w := jsonWriter{b: dst, strict: true}
	w.route(d)
	return w.b
}

func (w *jsonWriter) route(d *RouteData) {
	w.open('{')
	w.key("brokerDatas")
	w.open('[')
	for i := range d.Brokers {
		w.sep()
		w.broker(&d.Brokers[i])
	}
	w.close(']')
	w.empty("filterServerTable")
	w.optText("orderTopicConf", d.OrderTopicConf)
	w.key("queueDatas")
	w.open('[')
	for i := range d.Queues {
		q := &d.Queues[i]
		w.item('{')
		w.text("brokerName", q.BrokerName)
		w.int("perm", int64(q.Perm))
		w.int("readQueueNums", int64(q.ReadQueues))
		w.int("topicSysFlag", int64(q.SysFlag))
		w.int("writeQueueNums", int64(q.WriteQueues))
		w.close('}')
	}
	w.close(']')
	if len(d.Static) > 0 {
		w.mappings(d.Static)
	}
	w.close('}')
}

func (w *jsonWriter) mappings(all []QueueMapping) {
	w.key("topicQueueMappingByBroker")
	w.open('{')
	for _, m := range all {
		w.textKey(m.BrokerName)
		w.open('{')
		w.text("bname", m.BrokerName)
		w.key("currIdMap")
		w.open('{')
		for local, id := range m.QueueIDs {
			w.intKey(int64(id))
			w.b = strconv.AppendInt(w.b, int64(local), 10)
		}
		w.close('}')
		w.int("epoch", m.Epoch)
		w.text("scope", m.Scope)
		w.int("totalQueues", int64(m.Total))
		w.close('}')
	}
	w.close('}')
}

func (w *jsonWriter) broker(d *BrokerData) {
	w.open('{')
	w.addrs(d.Addrs)
	w.text("brokerName", d.BrokerName)
	w.text("cluster", d.Cluster)
	w.bool("enableActingMaster", d.EnableActingMaster)
	w.optText("zoneName", d.ZoneName)
	w.close('}')
}

func (w *jsonWriter) addrs(m map[int64]string) {
	w.key("brokerAddrs")
	w.open('{')
	for _, id := range sortedKeys(m) {
		w.intKey(id)
		w.quote(m[id])
	}
	w.close('}')
}

// Limits of a route. Its readers make a list of all queues, and a few bytes can stand for thousands of them.
const (
	maxRouteSize    = 4 << 20
	maxRouteBrokers = 10_000
	maxRouteQueues  = 1 << 20
)

// DecodeRouteData reads either form. It refuses a route of more than 4 MiB, 10,000 brokers or 1,048,576 queues.
func DecodeRouteData(b []byte) (RouteData, error) {
	r := jsonReader{b: b}
	if len(b) > maxRouteSize {
		r.fail("it is larger than the limit of 4 MiB")
	}
	var d RouteData
	checkBrokers := func() {
		if max(len(d.Queues), len(d.Brokers), len(d.Static)) > maxRouteBrokers {
			r.fail("it has more than the limit of 10000 brokers")
		}
	}
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "orderTopicConf":
			d.OrderTopicConf = r.text()
		case "queueDatas":
			r.array(func() {
				d.Queues = append(d.Queues, r.queueData())
				checkBrokers()
			})
		case "brokerDatas":
			r.array(func() {
				d.Brokers = append(d.Brokers, r.broker())
				checkBrokers()
			})
		case "topicQueueMappingByBroker":
			r.object(func(jsonKey) {
				d.Static = append(d.Static, r.mapping())
				checkBrokers()
			})
		}
	})
	if d.countQueues() > maxRouteQueues {
		r.fail("it has more than the limit of 1048576 queues")
	}
	if err := r.finish("route"); err != nil {
		return RouteData{}, err
	}
	return d, nil
}

// countQueues returns the largest number of queues that one of the three lists of a route stands for.
func (d *RouteData) countQueues() int64 {
	var listed, ordered, static int64
	for _, q := range d.Queues {
		listed += int64(max(q.ReadQueues, q.WriteQueues, 0))
	}
	for _, n := range d.OrderQueues() {
		ordered += int64(min(n, math.MaxInt32))
	}
	totals := map[string]int32{} // Each broker of a scope repeats the total.
	for _, m := range d.Static {
		totals[m.Scope] = max(totals[m.Scope], m.Total)
	}
	for _, n := range totals {
		static += int64(n)
	}
	return max(listed, ordered, static)
}

// OrderQueues yields the brokers of OrderTopicConf in their order, with their numbers of queues. It skips malformed parts.
func (d *RouteData) OrderQueues() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for part := range strings.SplitSeq(d.OrderTopicConf, ";") {
			broker, count, ok := strings.Cut(strings.TrimSpace(part), ":")
			if !ok {
				continue
			}
			if n, err := strconv.Atoi(count); err == nil && n > 0 && !yield(broker, n) {
				return
			}
		}
	}
}

func (r *jsonReader) mapping() (m QueueMapping) {
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "bname":
			m.BrokerName = r.text()
		case "scope":
			m.Scope = r.text()
		case "totalQueues":
			m.Total = r.int32()
		case "epoch":
			m.Epoch = r.int64()
		case "currIdMap":
			r.object(func(id jsonKey) { m.QueueIDs = append(m.QueueIDs, int32(id.int64(r))) })
		}
	})
	return m
}

func (r *jsonReader) queueData() (d QueueData) {
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "brokerName":
			d.BrokerName = r.text()
		case "readQueueNums":
			d.ReadQueues = r.int32()
		case "writeQueueNums":
			d.WriteQueues = r.int32()
		case "perm":
			d.Perm = r.int32()
		case "topicSysFlag", "topicSynFlag": // the latter before 4.9
			d.SysFlag = r.int32()
		}
	})
	return d
}

func (r *jsonReader) broker() (d BrokerData) {
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "cluster":
			d.Cluster = r.text()
		case "brokerName":
			d.BrokerName = r.text()
		case "brokerAddrs":
			d.Addrs = r.addrs()
		case "enableActingMaster":
			d.EnableActingMaster = r.bool()
		case "zoneName":
			d.ZoneName = r.text()
		}
	})
	return d
}

func (r *jsonReader) addrs() map[int64]string {
	m := map[int64]string{}
	r.object(func(k jsonKey) {
		id := k.int64(r)
		m[id] = r.text()
	})
	return m
}

// ClusterInfo is the body of GET_BROKER_CLUSTER_INFO (106).
type ClusterInfo struct {
	Brokers  map[string]BrokerData // by broker name
	Clusters map[string][]string   // broker names of each cluster
}

// AppendJSON appends the native form, the only one this body has.
func (d *ClusterInfo) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.key("brokerAddrTable")
	w.open('{')
	for _, name := range sortedKeys(d.Brokers) {
		w.textKey(name)
		b := d.Brokers[name]
		w.broker(&b)
	}
	w.close('}')
	w.key("clusterAddrTable")
	w.open('{')
	for _, name := range sortedKeys(d.Clusters) {
		w.textKey(name)
		w.open('[')
		for _, b := range d.Clusters[name] {
			w.sep()
			w.quote(b)
		}
		w.close(']')
	}
	w.close('}')
	w.close('}')
	return w.b
}

// DecodeClusterInfo reads the body.
func DecodeClusterInfo(b []byte) (ClusterInfo, error) {
	r := jsonReader{b: b}
	d := ClusterInfo{Brokers: map[string]BrokerData{}, Clusters: map[string][]string{}}
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "brokerAddrTable":
			r.object(func(k jsonKey) {
				name := string(k.text)
				d.Brokers[name] = r.broker()
			})
		case "clusterAddrTable":
			r.object(func(k jsonKey) {
				name := string(k.text)
				d.Clusters[name] = r.texts()
			})
		}
	})
	return d, r.finish("cluster info")
}

// MemberGroup is the body of GET_BROKER_MEMBER_GROUP (901).
type MemberGroup struct {
	Cluster    string
	BrokerName string
	Addrs      map[int64]string // by broker id
}

// AppendJSON appends the native form.
func (d *MemberGroup) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.key("brokerMemberGroup")
	w.open('{')
	w.addrs(d.Addrs)
	w.text("brokerName", d.BrokerName)
	w.text("cluster", d.Cluster)
	w.close('}')
	w.close('}')
	return w.b
}

// FromProxy reports whether the answer to a request for a route came from Apache's proxy. It adds
// the fields of a send's answer to all its responses; name servers add none.
func FromProxy(f *Frame) bool { return f.Text(PropTraceOn) != "" }

// ProxyFields adds the fields that Apache's proxy puts into its responses to fields, which may be nil.
func ProxyFields(fields ExtFields) ExtFields {
	if fields == nil {
		fields = ExtFields{}
	}
	fields[PropMsgRegion], fields[PropTraceOn] = "", "false"
	return fields
}
