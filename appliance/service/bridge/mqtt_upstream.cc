#include "service/bridge/mqtt_upstream.h"

#include <algorithm>
#include <utility>

#include "base/limits.h"
#include "base/log.h"
#include "service/bridge/websocket_client.h"

namespace ph::relay {
namespace {

constexpr std::string_view kRecordPrefix = "u/mqtt/";
constexpr std::string_view kReceiver = "mqtt";  // entry in a source's list of possible receivers; it cannot be asked
constexpr Duration kLastPackets = 1s;           // for DISCONNECT

std::string record_key(const std::string& name) {
  return std::string(kRecordPrefix) + name + "/out";
}

}  // namespace

MqttUpstream::MqttUpstream(MqttUpstreamOptions options, port::Loop& loop, port::Network& network,
                           port::KeyedStore& store, commit::Committer& committer, const port::Crypto& crypto,
                           std::vector<port::EventSource*> sources, std::unique_ptr<BridgeQueue> queue)
    : options_(std::move(options)),
      loop_(loop),
      network_(network),
      store_(store),
      committer_(committer),
      crypto_(crypto),
      sources_(std::move(sources)),
      queue_(std::move(queue)),
      client_(options_.client, loop.random()),
      has_more_(sources_.size(), true),
      cursors_(sources_.size()),
      persisting_(sources_.size(), false),
      brokers_(options_.brokers.size()),
      timer_(loop.make_timer()) {
  for (const port::EventSource* s : sources_) options_.messages.try_emplace(s->route());
}

MqttUpstream::~MqttUpstream() {
  *alive_ = false;
  for (port::EventSource* s : sources_) {
    s->on_ready([] {});
    s->on_closed([](StreamId) {});
  }
}

Result<> MqttUpstream::load() {
  std::vector<uint16_t> packet_ids;
  if (queue_) {
    PH_ASSIGN(packet_ids, queue_->load());
    queue_->on_stored([this](const bridge::Received& message) {
      client_.stored(message);
      soon();
    });
  }
  PH_ASSIGN(const auto record, store_.get(record_key(options_.name)));
  if (record && !client_.load(*record, packet_ids))
    log_error("bridge_record_damaged", {{"upstream", options_.name}, {"effect", "messages in flight are sent again"}});
  return {};
}

void MqttUpstream::start() {
  stopped_ = false;
  std::map<StreamId, std::pair<size_t, uint64_t>> open;  // source and settled position
  for (size_t i = 0; i < sources_.size(); ++i) {
    for (const port::OpenStream& s : sources_[i]->open_streams()) {
      open[s.stream] = {i, s.settled};
      if (sources_[i]->wants_far()) sources_[i]->far_advanced(s.stream, s.settled);
    }
    sources_[i]->on_ready([this, i] {
      has_more_[i] = true;
      soon();
    });
    sources_[i]->on_closed([this, i](StreamId id) {
      const auto it = streams_.find({i, id});
      if (it == streams_.end() || !it->second->passages.empty() || !it->second->reader->empty()) return;
      std::erase_if(runs_, [&](const auto& run) {
        if (run.second != it->second.get()) return false;
        client_.outbox().abandon(run.first);  // its messages do not come again
        return true;
      });
      streams_.erase(it);
      soon();
    });
  }
  bridge::Outbox& outbox = client_.outbox();
  for (const bridge::Outbox::Restored& r : outbox.restored()) {
    const auto it = open.find(r.stream);
    if (it == open.end() || r.first.position < it->second.second) {
      outbox.abandon(r.run);  // its messages do not come again
      continue;
    }
    Stream& stream = stream_of(r.stream, it->second.first);
    stream.restored.push_back(r);
    runs_[r.run] = &stream;
  }
  outbox.keep_streams([&open](StreamId id) { return open.contains(id); });
  client_.start(loop_.now());
  soon();
}

void MqttUpstream::finish() {
  finishing_ = true;
  client_.finish();
}

bool MqttUpstream::drained() const {
  return client_.state() != bridge::Client::State::ready || client_.outbox().in_flight() == 0;
}

void MqttUpstream::stop() {
  if (std::exchange(stopped_, true)) return;
  timer_->cancel();
  client_.stop();
  for (bridge::Effect& effect : client_.take_effects())
    if (const auto* send = std::get_if<bridge::effect::Send>(&effect); send && connection_)
      connection_->send_copy(send->bytes);
  if (connection_) connection_->close(kLastPackets);
  if (options_.on_state && announced_ == true) options_.on_state(false);
  port::WriteBatch entries;
  entries.put(record_key(options_.name), client_.record(true));
  committer_.request_alone(std::move(entries), [] {});
}

void MqttUpstream::soon() {
  if (pump_posted_ || stopped_) return;
  pump_posted_ = true;
  loop_.post([this, alive = alive_] {
    if (!*alive) return;
    pump_posted_ = false;
    if (!stopped_) pump();
  });
}

void MqttUpstream::pump() {
  const Instant now = loop_.now();
  if (options_.rate) client_.set_rate(options_.rate(loop_.wall_now()));
  if (connection_ && client_.deadline() <= now) client_.transmitted(connection_->bytes_acked(), now);
  client_.tick(now);
  const bool more = !finishing_ && pull();
  client_.pump(now);
  while (true) {
    std::vector<bridge::Effect> effects = client_.take_effects();
    const std::vector<bridge::RunEvent> events = client_.outbox().take_events();
    if (effects.empty() && events.empty()) break;
    for (bridge::Effect& effect : effects) apply(effect);
    for (const bridge::RunEvent& event : events) apply(event);
  }
  note_state();
  write_record();
  if (more) soon();
  const Instant due = options_.rate ? std::min(client_.deadline(), now + 1s) : client_.deadline();
  if (due == Instant::max()) return timer_->cancel();
  timer_->start(std::max(due, now) - now, [this] { pump(); });
}

// --- from the sources

/// Moves a bounded number of batches, so that the loop continues with its sockets. Returns true if there may be more.
bool MqttUpstream::pull() {
  constexpr int kBatchesPerTurn = 16;
  for (auto it = filling_.begin(); it != filling_.end();) it = fill(**it) ? filling_.erase(it) : std::next(it);
  for (int moved = 0; moved < kBatchesPerTurn; ++moved) {
    const bridge::Outbox& outbox = client_.outbox();
    if (!filling_.empty() || !outbox.has_room() || outbox.bytes() >= options_.window_bytes) return false;
    std::optional<port::Batch> batch;
    for (size_t tried = 0; tried < sources_.size() && !batch; ++tried) {
      const size_t i = next_source_++ % sources_.size();
      if (!has_more_[i]) continue;
      batch = sources_[i]->next(kBatchBytes);
      if (!batch) {
        has_more_[i] = false;
        continue;
      }
      Stream& stream = stream_of(batch->stream, i);
      stream.reader->add(*batch);
      if (!fill(stream)) filling_.push_back(&stream);
    }
    if (!batch) return false;
  }
  return true;
}

MqttUpstream::Stream& MqttUpstream::stream_of(StreamId id, size_t source) {
  std::unique_ptr<Stream>& stream = streams_[{source, id}];
  if (stream) return *stream;
  stream = std::make_unique<Stream>();
  stream->id = id;
  stream->source = source;
  stream->reader = std::make_unique<MessageReader>(options_.messages.at(sources_[source]->route()));
  // The id of the stream has to be on disk before its packet ids refer to it.
  sources_[source]->will_use(id, std::string(kReceiver), [this, alive = alive_, key = std::pair(source, id)] {
    if (!*alive) return;
    const auto it = streams_.find(key);
    if (it == streams_.end()) return;
    it->second->usable = true;
    soon();
  });
  return *stream;
}

/// Makes runs of the messages that wait in the stream. Returns false if some have to wait longer.
bool MqttUpstream::fill(Stream& stream) {
  if (!stream.usable) return false;
  while (stream.missing > 0 || client_.outbox().has_room()) {
    auto item = stream.reader->next(loop_.wall_now());
    if (!item) break;
    take(stream, std::move(*item));
  }
  if (const uint64_t returned = stream.reader->take_returned()) returned_[sources_[stream.source]->route()] += returned;
  close_passage(stream);
  return stream.reader->empty();
}

void MqttUpstream::take(Stream& stream, MessageReader::Item item) {
  MessageReader::Source& block = *item.block;
  // Complete messages come again if the cursor was not stored before a restart.
  const bool wanted = item.has_message && item.place >= client_.outbox().complete(stream.id);
  if (!item.fault.empty()) refuse(stream, {.block = item.block}, item.fault);
  if (const std::string* refusal =
          item.has_message && !wanted ? client_.outbox().refusal(stream.id, item.place) : nullptr)
    refuse(stream, item, *refusal);
  if (item.expired && !std::exchange(block.closed, true)) {
    block.refused = block.events;
    sources_[stream.source]->expired(stream.id, block.first, block.last);
  }
  if (wanted) {
    begin_passage(stream, item);
    if (stream.messages.empty()) stream.first = item.place;
    stream.messages.push_back(std::move(item.message));
    stream.open.origins.push_back(item);
  }
  if (item.has_message) stream.open.next = {item.place.position, item.place.part + 1};
  if (item.ends_block) {
    stream.open.next = {block.last, 0};
    stream.open.position = block.last;
    stream.open.blocks.push_back(std::move(item.block));
  }
  if (wanted && stream.missing > 0 && --stream.missing == 0) {
    client_.outbox().fill(stream.open.run, std::exchange(stream.messages, {}));
    stream.passages.push_back(std::exchange(stream.open, {}));
  }
}

/// Decides to which run the next message of the stream belongs: to one of an earlier process, to the present one, or to
/// a new one.
void MqttUpstream::begin_passage(Stream& stream, const MessageReader::Item& item) {
  if (stream.missing > 0) return;
  while (!stream.restored.empty() && stream.restored.front().first < item.place) {
    runs_.erase(stream.restored.front().run);
    client_.outbox().abandon(stream.restored.front().run);  // the stream is not what it was
    stream.restored.pop_front();
  }
  if (!stream.restored.empty() && stream.restored.front().first == item.place) {
    close_passage(stream);
    stream.open.run = stream.restored.front().run;
    stream.missing = stream.restored.front().messages;
    stream.restored.pop_front();
    return;
  }
  // A run that ends inside a block begins there, too. Otherwise the cursor could pass the first place of the run, and a
  // restart would return its last messages as new ones.
  if (!item.ends_block && !stream.open.blocks.empty()) close_passage(stream);
  if (!stream.messages.empty() && (stream.qos != item.qos || stream.messages.size() == bridge::Outbox::kRunMessagesMax))
    close_passage(stream);
  stream.qos = item.qos;
}

void MqttUpstream::close_passage(Stream& stream) {
  if (stream.missing > 0 || (stream.messages.empty() && stream.open.blocks.empty())) return;
  Passage& passage = stream.open;
  passage.settled = stream.messages.empty();
  if (!passage.settled) {
    passage.run = client_.outbox().add(stream.id, stream.first, stream.qos, std::exchange(stream.messages, {}));
    runs_[passage.run] = &stream;
  }
  stream.passages.push_back(std::exchange(passage, {}));
  if (stream.passages.back().settled) settle(stream);
}

void MqttUpstream::refuse(const Stream& stream, const MessageReader::Origin& message, const std::string& reason) {
  MessageReader::Source& block = *message.block;
  port::EventSource& source = *sources_[stream.source];
  if (block.closed) return;
  const auto whole = event::decode(block.encoded);
  if (!whole || whole->atomic() || message.size == 0 || block.events <= 1) {
    block.closed = true;
    block.refused = block.events;
    return source.rejected(stream.id, block.first, block.last, block.encoded, reason);
  }
  ++block.refused;
  const event::Located line = event::locate_lines(*whole, block.first, block.last, message.offset, message.size);
  source.rejected(stream.id, line.first, line.last, line.encoded, reason);
}

/// Moves the cursor behind all blocks whose messages are complete.
void MqttUpstream::settle(Stream& stream) {
  port::EventSource& source = *sources_[stream.source];
  while (!stream.passages.empty() && stream.passages.front().settled) {
    const Passage passage = std::move(stream.passages.front());
    stream.passages.pop_front();
    if (passage.run != 0) {
      client_.outbox().forget(passage.run, passage.next, [&](size_t i) { return passage.origins[i].place; });
      runs_.erase(passage.run);
    }
    if (passage.blocks.empty()) continue;
    uint64_t events = 0;
    for (const auto& block : passage.blocks) events += block->events - block->refused;
    source.advanced(stream.id, passage.position, events, 0);
    if (source.wants_far()) source.far_advanced(stream.id, passage.position);
    cursors_[stream.source][stream.id] = passage.position;
    persist(stream.source);
  }
}

/// Stores the cursors of a source now; later changes are part of the next write.
void MqttUpstream::persist(size_t source) {
  if (persisting_[source] || cursors_[source].empty()) return;
  persisting_[source] = true;
  sources_[source]->persist_now([this, alive = alive_, source, cursors = std::exchange(cursors_[source], {})] {
    if (!*alive) return;
    persisting_[source] = false;
    for (const auto& [stream, position] : cursors) client_.outbox().passed(stream, position);
    persist(source);
  });
}

void MqttUpstream::apply(const bridge::RunEvent& event) {
  const auto it = runs_.find(event.run);
  if (it == runs_.end()) return;
  Stream& stream = *it->second;
  if (event.kind == bridge::RunEvent::Kind::uncertain) {
    sources_[stream.source]->rerouted_unasked(event.messages, [this, alive = alive_, run = event.run] {
      if (!*alive) return;
      client_.outbox().counted(run);
      soon();
    });
    return;
  }
  const auto passage = std::ranges::find(stream.passages, event.run, &Passage::run);
  if (passage == stream.passages.end()) return;
  if (event.kind == bridge::RunEvent::Kind::refused) {
    refuse(stream, passage->origins.at(event.message), event.reason);
    return;
  }
  passage->settled = true;
  settle(stream);
  soon();
}

// --- the connection

void MqttUpstream::apply(bridge::Effect& effect) {
  namespace fx = bridge::effect;
  if (std::holds_alternative<fx::Connect>(effect)) {
    connect();
  } else if (const auto* end = std::get_if<fx::Disconnect>(&effect)) {
    if (!connection_) return;
    if (end->login_refused) connection_->refused(end->reason);
    if (!end->reason.empty()) connection_failed(end->reason);
    connection_->close(kLastPackets);
    dead_ = std::move(connection_);
  } else if (auto* send = std::get_if<fx::Send>(&effect)) {
    if (!connection_) return;
    send->answer ? connection_->answer(send->bytes) : connection_->send_copy(send->bytes);
    if (!send->payload.empty()) connection_->send(std::move(send->payload));
  } else if (auto* store = std::get_if<fx::Store>(&effect)) {
    if (!queue_) return client_.stored(store->message);
    queue_->store(std::move(store->message));
    if (connection_ && queue_->full()) connection_->pause_reading(true);
  } else if (const auto* release = std::get_if<fx::Release>(&effect)) {
    const auto released = [this, alive = alive_, id = release->packet_id] {
      if (!*alive) return;
      client_.released(id);
      soon();
    };
    queue_ ? queue_->release(release->packet_id, released) : released();
  } else if (std::holds_alternative<fx::Reset>(effect)) {
    const auto done = [this, alive = alive_] {
      if (!*alive) return;
      client_.reset_done(loop_.now());
      soon();
    };
    queue_ ? queue_->reset(done) : done();
  }
}

void MqttUpstream::connect() {
  const MqttUpstreamOptions::Broker& broker = options_.brokers[broker_];
  ++brokers_[broker_].connects;
  login_ = options_.login();
  if (!login_) {
    connection_failed(login_.error().to_string());
    client_.closed(login_.error().to_string(), loop_.now());
    return;
  }
  port::ConnectOptions how{.tls = broker.tls ? options_.tls : nullptr,
                           .server_name = options_.server_name,
                           .connect_timeout = options_.connect_timeout,
                           .proxy = options_.proxy,
                           .tcp_keepalive = options_.client.keep_alive == Duration::zero()};
  port::ConnectionHandler& handler = *this;
  if (broker.websocket_path.empty())
    connection_ = network_.connect(broker.endpoint, std::move(how), handler);
  else
    connection_ = std::make_unique<WebSocketClient>(WebSocketClient::Target{broker.endpoint, broker.websocket_path},
                                                    std::move(how), network_, loop_, crypto_, handler);
}

void MqttUpstream::on_open(port::Connection&) {
  client_.opened(*login_, loop_.now());
  soon();
}

port::Consumed MqttUpstream::on_data(port::Connection& connection, ByteView bytes) {
  if (&connection != connection_.get()) return {bytes.size(), 0};
  const auto [taken, wanted] = client_.receive(bytes, loop_.now());
  soon();
  return {taken, wanted};
}

void MqttUpstream::on_close(port::Connection& connection, const Error& why) {
  if (&connection != connection_.get()) return;  // it was closed here
  dead_ = std::move(connection_);
  const std::string cause = port::connection_cause(why);
  connection_failed(cause);
  client_.closed(cause, loop_.now(), why.code == port::net_errors::closed || why.code == port::net_errors::reset);
  soon();
}

void MqttUpstream::connection_failed(const std::string& reason) {
  BrokerState& broker = brokers_[broker_];
  ++broker.failures;
  if (was_ready_ || reason != broker.last_error)
    log_warn("upstream_disconnected",
             {{"upstream", options_.name}, {"address", options_.brokers[broker_].url}, {"reason", reason}});
  broker.last_error = reason;
  was_ready_ = false;
  broker_ = (broker_ + 1) % brokers_.size();
}

void MqttUpstream::note_state() {
  const bool ready = client_.state() == bridge::Client::State::ready;
  if (connection_ && queue_) connection_->pause_reading(queue_->full());
  if (ready && !was_ready_)
    log_info("upstream_connected", {{"upstream", options_.name}, {"address", options_.brokers[broker_].url}});
  was_ready_ = ready;
  if (options_.on_state && std::exchange(announced_, ready) != ready) options_.on_state(ready);
  if (const uint64_t unreadable = client_.stats().unreadable;
      std::exchange(unreadable_logged_, unreadable) != unreadable)
    log_warn("bridge_message_unreadable", {{"upstream", options_.name}, {"effect", "the message is dropped"}});
}

void MqttUpstream::write_record() {
  if (!client_.record_due()) return;
  port::WriteBatch entries;
  entries.put(record_key(options_.name), client_.record());
  committer_.request_alone(std::move(entries), [this, alive = alive_] {
    if (!*alive || stopped_) return;
    client_.record_written(loop_.now());
    soon();
  });
}

// --- status

UpstreamStatus MqttUpstream::status() const {
  using State = bridge::Client::State;
  UpstreamStatus s;
  s.name = options_.name;
  const bridge::Outbox& outbox = client_.outbox();
  s.unacked_events = outbox.messages();
  s.unacked_bytes = outbox.bytes();
  s.looped_by_route.assign(returned_.begin(), returned_.end());
  for (const auto& [route, events] : returned_) s.looped += events;
  for (size_t i = 0; i < brokers_.size(); ++i) {
    link::ReceiverStatus& r = s.receivers.emplace_back();
    r.address = options_.brokers[i].url;
    r.connects = brokers_[i].connects;
    r.failures = brokers_[i].failures;
    r.last_error = brokers_[i].last_error;
    s.peers.push_back(options_.brokers[i].url);
    if (i != broker_ || client_.state() == State::idle) continue;
    r.state = client_.state() == State::ready       ? link::ReceiverState::ready
              : client_.state() == State::preparing ? link::ReceiverState::resuming
                                                    : link::ReceiverState::connecting;
    r.pause_reason = client_.trouble();
    r.in_flight_batches = outbox.in_flight();
    r.in_flight_bytes = outbox.bytes();
  }
  return s;
}

std::vector<MetricValue> MqttUpstream::metrics() const {
  std::vector<MetricValue> out = values_of(client_.stats());
  if (!queue_) return out;
  for (const MetricValue& value : values_of(queue_->stats())) out.push_back(value);
  return out;
}

}  // namespace ph::relay
