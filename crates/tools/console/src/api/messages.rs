//! `api/topics/…/messages` and `…/tail`: reads messages.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::header;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use strom_kafka_client::TopicPartition;
use strom_record_filter::Filter;
use strom_tasks::Shutdown;
use strom_types::Offset;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::selected_format::selected_format;
use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::messages::{
    BrowseRequest, DETAIL_LIMITS, Deserializer, Message, MessagePage, Order, Search, SearchScope,
    SelectedFormats, Start, Tail, TailEvent, TimeRange, browse, cursor_of, find_outcomes, read_one, tail,
};
use crate::query::Query;
use crate::user::User;

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 200;
/// Timeout of each request of a tail.
const TAIL_TIMEOUT: Duration = Duration::from_secs(10);

fn search(query: &Query) -> Result<Search, ApiError> {
    let scope = match query.get("in") {
        None => SearchScope::default(),
        Some(name) => SearchScope::from_name(name)
            .ok_or_else(|| ApiError::bad_request("in: expected any, key, value or header"))?,
    };
    let filter = query.get("filter").map(Filter::parse).transpose();
    let filter = filter.map_err(|mistake| {
        let error = ApiError::bad_request(mistake.message);
        error.in_field("filter").at(mistake.position)
    })?;
    Ok(Search::new(
        query.get("search").unwrap_or_default(),
        scope,
        filter,
    ))
}

/// Decodes keys and values in the formats that the user has selected.
async fn deserializer(app: &App, user: &User, topic: &str, query: &Query) -> Result<Deserializer, ApiError> {
    let selected = |name| selected_format(app, query.get(name).unwrap_or_default());
    let formats = SelectedFormats {
        key: selected("key_format").map_err(|error| error.in_field("key_format"))?,
        value: selected("value_format").map_err(|error| error.in_field("value_format"))?,
    };
    Ok(app.deserializer(&user.session, topic).await.with_formats(formats))
}

fn times(query: &Query) -> Result<TimeRange, ApiError> {
    let time = |name| Ok::<_, ApiError>(query.number(name)?.map(|time: i64| time.max(0)));
    Ok(TimeRange {
        since: time("since")?,
        until: time("until")?,
    })
}

fn partitions(query: &Query) -> Result<Vec<i32>, ApiError> {
    let list = query.get("partitions").unwrap_or_default();
    let numbers = list.split(',').filter(|part| !part.is_empty()).map(str::parse);
    numbers
        .collect::<Result<_, _>>()
        .map_err(|_| ApiError::bad_request("partitions: expected numbers, separated by commas"))
}

fn read_committed(query: &Query) -> Result<bool, ApiError> {
    match query.get("isolation") {
        None | Some("read_uncommitted") => Ok(false),
        Some("read_committed") => Ok(true),
        Some(_) => Err(ApiError::bad_request(
            "isolation: expected read_uncommitted or read_committed",
        )),
    }
}

fn start(query: &Query) -> Result<Start, ApiError> {
    if let Some(cursor) = query.get("cursor") {
        return cursor_of(cursor).map(Start::Cursor);
    }
    Ok(match (query.number("offset")?, query.number("time")?) {
        (Some(offset), _) => Start::Offset(offset),
        (None, Some(time)) => Start::Time(time),
        (None, None) => Start::Edge,
    })
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    Path(topic): Path<String>,
    query: Query,
) -> Result<Json<MessagePage>, ApiError> {
    let request = BrowseRequest {
        client: &user.session.client,
        topic: &topic,
        partitions: partitions(&query)?,
        order: match query.get("order") {
            None | Some("newest") => Order::Newest,
            Some("oldest") => Order::Oldest,
            Some(_) => return Err(ApiError::bad_request("order: expected newest or oldest")),
        },
        read_committed: read_committed(&query)?,
        start: start(&query)?,
        times: times(&query)?,
        limit: query.number("limit")?.unwrap_or(LIMIT).clamp(1, LIMIT_MAX),
        search: search(&query)?,
        deserializer: deserializer(&app, &user, &topic, &query).await?,
    };
    let _permit = app.reader_permit().await?;
    browse(&request).await.map(Json)
}

pub(super) async fn one(
    State(app): State<Arc<App>>,
    user: User,
    Path((topic, partition, offset)): Path<(String, i32, Offset)>,
    query: Query,
) -> Result<Json<Message>, ApiError> {
    let deserializer = deserializer(&app, &user, &topic, &query).await?;
    let _permit = app.reader_permit().await?;
    let key = TopicPartition::new(&topic, partition);
    let (record, batch) = read_one(&user.session.client, key, offset).await?;
    let mut message = Message::of(partition, &record, &batch, &deserializer, DETAIL_LIMITS).await;
    let transactions = Vec::from_iter(&mut message.transaction);
    find_outcomes(&user.session.client, &topic, transactions).await;
    Ok(Json(message))
}

/// The raw bytes, as a download, so that browsers do not interpret them as a page.
pub(super) async fn download(
    State(app): State<Arc<App>>,
    user: User,
    Path((topic, partition, offset, part)): Path<(String, i32, Offset, String)>,
) -> Result<Response, ApiError> {
    let _permit = app.reader_permit().await?;
    let key = TopicPartition::new(&topic, partition);
    let (record, _) = read_one(&user.session.client, key, offset).await?;
    let bytes = match part.as_str() {
        "key" => record.key,
        "value" => record.value,
        _ => return Err(ApiError::new(ErrorKind::NotFound, "expected key or value")),
    };
    let bytes = bytes.ok_or_else(|| ApiError::new(ErrorKind::NotFound, format!("the {part} is null")))?;
    let shown = app.masks.of_topic(&topic).hide_in(&bytes);
    let shown =
        shown.ok_or_else(|| ApiError::new(ErrorKind::Forbidden, "fields of this topic are masked"))?;
    // Topic names contain no characters that would have to be escaped.
    let name = format!("attachment; filename=\"{topic}-{partition}-{offset}-{part}\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, &name),
    ];
    Ok((headers, shown).into_response())
}

pub(super) async fn follow(
    State(app): State<Arc<App>>,
    user: User,
    Path(topic): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let session = &user.session;
    let too_many = |_| ApiError::new(ErrorKind::Busy, "too many open live views");
    let permit = Arc::clone(&session.tails).try_acquire_owned().map_err(too_many)?;
    let wanted = partitions(&query)?;
    let view = session.client.topic(&topic).await?;
    let keys = view
        .led_keys()
        .filter(|key| wanted.is_empty() || wanted.contains(&key.partition));
    let request = Tail {
        client: session.client.with_own_connections(TAIL_TIMEOUT),
        keys: keys.collect(),
        read_committed: read_committed(&query)?,
        search: search(&query)?,
        deserializer: deserializer(&app, &user, &topic, &query).await?,
    };
    if request.keys.is_empty() {
        return Err(ApiError::new(
            ErrorKind::NotFound,
            format!("{topic} has no such partition, or it has no leader"),
        ));
    }
    let (sender, events) = mpsc::channel(1);
    tokio::spawn(tail_until(request, sender, session.end.clone(), permit));
    let events = ReceiverStream::new(events).map(|event| Ok::<_, !>(event_of(&event)));
    Ok(Sse::new(events).keep_alive(KeepAlive::default()).into_response())
}

/// Holds the permit until the tail ends.
async fn tail_until(
    request: Tail,
    events: mpsc::Sender<TailEvent>,
    end: Shutdown,
    _permit: OwnedSemaphorePermit,
) {
    tokio::select! {
        () = tail(&request, &events) => {}
        () = end.cancelled() => {}
    }
}

fn event_of(event: &TailEvent) -> Event {
    let (name, data) = match event {
        TailEvent::Messages(messages) => ("messages", serde_json::to_string(messages)),
        TailEvent::Failed(failure) => ("failed", serde_json::to_string(failure)),
    };
    Event::default().event(name).data(data.unwrap_or_default())
}
