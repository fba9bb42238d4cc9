//! Calls the official Rust client as grpcdriver_test.go describes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{Engine, BASE64_STANDARD};
use rocketmq::conf::{ClientOption, ProducerOption, SimpleConsumerOption};
use rocketmq::model::common::{FilterExpression, FilterType};
use rocketmq::model::message::{MessageBuilder, MessageView};
use rocketmq::model::transaction::{Transaction, TransactionResolution};
use rocketmq::{Producer, SimpleConsumer};
use serde_json::{from_value, json, Value};
use tokio::sync::Mutex;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

enum Client {
    Producer(Producer),
    Simple(Simple),
}

struct Simple {
    consumer: SimpleConsumer,
    topic: String,
    filter: FilterExpression,
    received: HashMap<String, MessageView>,
}

fn text(v: &Value) -> &str {
    v.as_str().unwrap_or_default()
}

fn to_json(m: &MessageView) -> Value {
    json!({
        "id": m.message_id(), "topic": m.topic(), "body": BASE64_STANDARD.encode(m.body()),
        "tag": m.tag(), "keys": m.keys(), "properties": m.properties(),
        "group": m.message_group(), "attempt": m.delivery_attempt(),
    })
}

fn from_json(m: &Value) -> Result<MessageBuilder> {
    let properties: HashMap<String, String> = from_value(m["properties"].clone())?;
    let mut builder = MessageBuilder::builder()
        .set_topic(text(&m["topic"]))
        .set_body(BASE64_STANDARD.decode(text(&m["body"]))?)
        .set_tag(text(&m["tag"]))
        .set_keys(from_value::<Vec<String>>(m["keys"].clone())?)
        .set_properties(properties);
    if let Some(group) = m["group"].as_str() {
        builder = builder.set_message_group(group);
    }
    if let Some(millis) = m["deliverAt"].as_i64() {
        builder = builder.set_delivery_timestamp((millis + 999) / 1000);
    }
    Ok(builder)
}

fn client_option(r: &Value) -> ClientOption {
    let mut option = ClientOption::default();
    option.set_access_url(text(&r["endpoints"]));
    option.set_enable_tls(r["tls"] == true);
    option.set_timeout(Duration::from_secs(30));
    // This is also the deadline of the call. The server ends the wait after a second.
    option.set_long_polling_timeout(Duration::from_secs(30));
    if let Some(user) = r["user"].as_str() {
        option.set_access_key(user);
        option.set_secret_key(text(&r["password"]));
    }
    option
}

async fn start_producer(r: &Value) -> Result<Client> {
    let mut option = ProducerOption::default();
    option.set_topics(vec![text(&r["topic"])]);
    let id = r["client"].clone();
    let checker = Box::new(move |_, m: MessageView| {
        println!("{}", json!({"id": id, "messages": [to_json(&m)]}));
        match m.properties().get("check").map(String::as_str) {
            Some("commit") => TransactionResolution::COMMIT,
            _ => TransactionResolution::ROLLBACK,
        }
    });
    let mut producer = Producer::new_transaction_producer(option, client_option(r), checker)?;
    producer.start().await?;
    Ok(Client::Producer(producer))
}

async fn start_simple(r: &Value) -> Result<Client> {
    let mut option = SimpleConsumerOption::default();
    option.set_consumer_group(text(&r["group"]));
    option.set_topics(vec![text(&r["topic"])]);
    let mut consumer = SimpleConsumer::new(option, client_option(r))?;
    consumer.start().await?;
    Ok(Client::Simple(Simple {
        consumer,
        topic: text(&r["topic"]).into(),
        filter: FilterExpression::new(FilterType::Tag, text(&r["filter"])),
        received: HashMap::new(),
    }))
}

async fn send(producer: &Producer, r: &Value) -> Result<Value> {
    let builder = from_json(&r["message"])?;
    let Some(outcome) = r["transaction"].as_str() else {
        let receipt = producer.send(builder.build()?).await?;
        return Ok(json!({"messageId": receipt.message_id()}));
    };
    let message = builder.enable_transaction().build()?;
    let transaction = producer.send_transaction_message(message).await?;
    let reply = json!({"messageId": transaction.message_id()});
    match outcome {
        "commit" => transaction.commit().await?,
        "rollback" => transaction.rollback().await?,
        _ => {}
    }
    Ok(reply)
}

async fn receive(s: &mut Simple, r: &Value) -> Result<Value> {
    let invisible = Duration::from_millis(from_value(r["invisible"].clone())?);
    let mut messages = Vec::new();
    let call = s.consumer.receive_with(&s.topic, &s.filter, 16, invisible);
    for m in call.await? {
        messages.push(to_json(&m));
        s.received.insert(m.message_id().into(), m);
    }
    Ok(json!({"messages": messages}))
}

async fn handle(client: &mut Option<Client>, r: &Value) -> Result<Value> {
    match (text(&r["op"]), client.as_mut()) {
        ("producer", None) => *client = Some(start_producer(r).await?),
        ("simple", None) => *client = Some(start_simple(r).await?),
        ("send", Some(Client::Producer(p))) => return send(p, r).await,
        ("receive", Some(Client::Simple(s))) => return receive(s, r).await,
        ("ack", Some(Client::Simple(s))) => {
            s.consumer.ack(&s.received[text(&r["messageId"])]).await?
        }
        ("close", _) => match client.take().ok_or("no such client")? {
            Client::Producer(p) => p.shutdown().await?,
            Client::Simple(s) => s.consumer.shutdown().await?,
        },
        (op, _) => return Err(format!("this client has no op {op}").into()),
    }
    Ok(json!({}))
}

fn main() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let mut clients: HashMap<String, Arc<Mutex<Option<Client>>>> = HashMap::new();
    for line in std::io::stdin().lines() {
        let r: Value = serde_json::from_str(&line?)?;
        let client = clients.entry(r["client"].to_string()).or_default().clone();
        runtime.spawn(async move {
            let result = handle(&mut *client.lock().await, &r).await;
            let mut reply = result.unwrap_or_else(|err| json!({"error": format!("{err:?}")}));
            reply["id"] = r["id"].clone();
            println!("{reply}");
        });
    }
    Ok(())
}
