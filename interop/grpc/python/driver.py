"""Calls the official Python client as grpcdriver_test.go describes."""

import asyncio
import base64
import io
import json
import logging
import math
import sys
import threading
import traceback

import rocketmq
from rocketmq.v5.client.connection import RpcClient

clients = {}
received = {}  # by client and message ID
printing = threading.Lock()
logged = io.StringIO()  # the reason for some failures is only in the client's log
handler = logging.StreamHandler(logged)
handler.setLevel(logging.ERROR)
logging.getLogger("rocketmq-python-client").addHandler(handler)


def reply(request_id, **fields):
    with printing:
        print(json.dumps({"id": request_id, **fields}), flush=True)


def to_json(m):
    if m.corrupted:
        raise ValueError(f"the client rejects the digest of {m.message_id}")
    return {
        "id": m.message_id, "topic": m.topic, "body": base64.b64encode(m.body).decode(), "tag": m.tag,
        "keys": list(m.keys), "properties": m.properties, "group": m.message_group, "attempt": m.delivery_attempt,
    }


def from_json(fields):
    m = rocketmq.Message()
    m.topic, m.body, m.tag = fields["topic"], base64.b64decode(fields["body"]), fields["tag"]
    for key in fields["keys"]:
        m.keys = key  # adds it
    for name, value in fields["properties"].items():
        m.add_property(name, value)
    if "group" in fields:
        m.message_group = fields["group"]
    if "deliverAt" in fields:
        m.delivery_timestamp = math.ceil(fields["deliverAt"] / 1000)
    if "priority" in fields:
        m.priority = fields["priority"]
    return m


class Reporter(rocketmq.MessageListener, rocketmq.TransactionChecker):
    def __init__(self, client):
        self.client = client

    def consume(self, message):
        reply(self.client, messages=[to_json(message)])
        if message.delivery_attempt <= int(message.properties.get("fail", 0)):
            return rocketmq.ConsumeResult.FAILURE
        return rocketmq.ConsumeResult.SUCCESS

    def check(self, message):
        reply(self.client, messages=[to_json(message)])
        if message.properties.get("check") == "commit":
            return rocketmq.TransactionResolution.COMMIT
        return rocketmq.TransactionResolution.ROLLBACK


def new_client(r):
    credentials = rocketmq.Credentials(r.get("user"), r.get("password"))
    config = rocketmq.ClientConfiguration(r["endpoints"], credentials, request_timeout=30)
    reporter, tls = Reporter(r["client"]), r.get("tls", False)
    if r["op"] == "producer":
        return rocketmq.Producer(config, [r["topic"]], reporter, tls_enable=tls)
    topics = {r["topic"]: rocketmq.FilterExpression(r["filter"])}
    if r["op"] == "push":
        return rocketmq.PushConsumer(config, r["group"], reporter, topics, tls_enable=tls)
    return rocketmq.SimpleConsumer(config, r["group"], topics, await_duration=1, tls_enable=tls)


def send(producer, message, outcome):
    transaction = producer.begin_transaction() if outcome else None
    receipt = producer.send(message, transaction)
    if outcome == "commit":
        transaction.commit()
    elif outcome == "rollback":
        transaction.rollback()
    return {"messageId": receipt.message_id, "handle": receipt.recall_handle}


def handle(r):
    number = r["client"]
    match r["op"]:
        case "producer" | "push" | "simple":
            clients[number] = new_client(r)
            # If a route arrives quickly, the client handles it on this thread, and fails without an event loop.
            asyncio.set_event_loop(RpcClient.get_channel_io_loop())
            clients[number].startup()
        case "send":
            return send(clients[number], from_json(r["message"]), r.get("transaction"))
        case "recall":
            return {"messageId": clients[number].recall_message(r["topic"], r["handle"])}
        case "receive":
            messages = clients[number].receive(16, r["invisible"] // 1000) or []
            received.update({(number, m.message_id): m for m in messages})
            return {"messages": [to_json(m) for m in messages]}
        case "ack":
            clients[number].ack(received[number, r["messageId"]])
        case "change":
            clients[number].change_invisible_duration(received[number, r["messageId"]], r["invisible"] // 1000)
        case "close":
            clients.pop(number).shutdown()
        case op:
            raise ValueError(f"unknown op {op}")
    return {}


def answer(r):
    start = logged.tell()
    try:
        reply(r["id"], **handle(r))
    except Exception:
        reply(r["id"], error=traceback.format_exc() + logged.getvalue()[start:])


for line in sys.stdin.buffer:
    threading.Thread(target=answer, args=[json.loads(line)], daemon=True).start()
