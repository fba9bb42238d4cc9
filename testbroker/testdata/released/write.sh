#!/bin/sh
# Writes the stored data of one release, except what is there already: write.sh COMMIT
set -eu
commit=$1 here=$(cd "$(dirname "$0")" && pwd) tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
git -C "$here/../../.." archive "$commit" | tar -x -C "$tmp"
cd "$tmp"
mkdir writer && cp "$here"/*.go writer
if [ "$commit" = d754f46 ]; then # it has other names
	sed -i 's/PushOption/Option/; s/selector.All()/selector.All/; s/ txn.Tx/ *txn.Tx/
		s/consumer.Broadcast(/consumer.WithModel(consumer.Broadcasting), consumer.WithOffsetStore(/' writer/write.go
fi
go build -o rmqbroker.bin ./cmd/rmqbroker
go build -o write.bin writer/write.go

pack() {
	[ ! -e "$here/$commit-$1.tar.gz" ] || return 0
	date -u +%Y-%m-%dT%H:%M:%SZ > "$1/written"
	find "$1" -type f -size +0 -exec fallocate --dig-holes {} \;
	tar -C "$1" --sparse --hole-detection=raw --sort=name --owner=0 --group=0 -cf - . | gzip -9n > "$here/$commit-$1.tar.gz"
}

# serve NAME SIGNAL CONF [FLAG]
serve() {
	printf 'brokerName=broker-a\n%b' "$3" > broker.conf
	./rmqbroker.bin -c broker.conf -store "$1/broker-a" -listen 127.0.0.1:0 -namesrv-listen 127.0.0.1:0 > ready &
	pid=$!
	until grep -q ready ready; do sleep 0.1; done
	./write.bin -n "$(sed 's/.*namesrv=\([^ ]*\).*/\1/' ready)" ${4:-} || { kill $pid; exit 1; }
	kill "-$2" $pid
	wait $pid || true
	rm ready
	pack "$1"
}

serve stopped TERM ''
serve broadcast TERM '' -broadcast
serve killed KILL 'flushConsumerOffsetInterval=3600000\nflushDelayOffsetInterval=3600000\n'
./write.bin -dir dir && pack dir
if grep -q '^func Elected' testbroker/*.go; then
	go run writer/write.go writer/group.go -dir group && pack group
fi
if [ -d grpcmq ]; then # it came with format 4
	go build -o write.bin writer/write.go writer/lite.go
	serve lite TERM ''
	go build -o write.bin writer/write.go writer/zeros.go
	serve zeros KILL 'flushDiskType=SYNC_FLUSH\nflushIntervalConsumeQueue=3600000\n' -broadcast
fi
if [ -e internal/sdk/offset/finished.go ]; then # it came with format 5
	go run writer/write.go writer/finished.go -dir finished && pack finished
fi
if [ -d sqlmq ]; then
	go run writer/write.go writer/consumers.go -dir consumers && pack consumers
	for package in cmd/rmq internal/test/sqlmqtest; do
		data=$here/../../../$package/testdata/released
		[ ! -e "$data/$commit" ] || continue
		mkdir "$data/$commit"
		cp "$data/write_test.go" "$package"
		if [ -d grpcmq ]; then
			cp "$data/write4_test.go" "$package"
		fi
		if [ -e "$data/write5_test.go" ] && grep -q '^func WithTimers' sqlmq/*.go; then
			cp "$data/write5_test.go" "$package"
		fi
		OUT=$data/$commit REQUIRE_DATABASES=1 go -C "$package" test -run TestWriteReleased
	done
fi
