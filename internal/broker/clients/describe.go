package clients

import "github.com/gorocketmq/rocketmq/internal/wire"

// Describe returns the group as the body of GET_CONSUMER_CONNECTION_LIST.
func (g *Group) Describe() wire.ConsumerConnection {
	body := wire.ConsumerConnection{
		Connections: Connections(g.Members), ConsumeType: g.ConsumeType, Model: g.Model, From: g.From,
		Subscriptions: map[string]wire.Subscription{},
	}
	for _, s := range g.Subscriptions {
		body.Subscriptions[s.Topic] = s.Subscription
	}
	return body
}

// Connections returns members as the lists of connections have them.
func Connections(members []Client) []wire.Connection {
	out := make([]wire.Connection, 0, len(members))
	for _, c := range members {
		out = append(out, wire.Connection{ClientID: c.ID, ClientAddr: c.Conn.Remote(), Language: LanguageName(c.Language), Version: c.Version})
	}
	return out
}

// LanguageName returns Apache's name of a language, or OTHER for an unknown one.
func LanguageName(l wire.Language) string {
	names := [...]string{
		"JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP", "OMS", "RUST", "NODE_JS",
	}
	if int(l) < len(names) {
		return names[l]
	}
	return "OTHER"
}
