#include "service/bridge/mqtt_upstream.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"
#include "base/server_text.h"
#include "base/stored_records.h"
#include "service/bridge/websocket_client.h"

namespace ph::relay {
namespace {

constexpr std::string_view kRecordPrefix = stored::prefix("bridge");
constexpr Duration kLastPackets = 1s;  // for DISCONNECT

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
      feeder_(options_.name, options_.window_bytes, options_.messages, client_.outbox(), loop) {
  for (const MqttUpstreamOptions::Broker& broker : options_.brokers) feeder_.servers.push_back({broker.url});
  feeder_.wake = [this] { pump_.soon(); };
}

Result<> MqttUpstream::load() {
  std::vector<uint16_t> packet_ids;
  if (queue_) {
    PH_ASSIGN(packet_ids, queue_->load());
    queue_->on_stored([this](const bridge::Received& message) {
      client_.stored(message);
      pump_.soon();
    });
  }
  PH_ASSIGN(const auto record, store_.get(record_key(options_.name)));
  if (record && !client_.load(*record, packet_ids)) {
    stored::skipping("bridge", record_key(options_.name));
    log_error("bridge_record_damaged", {{"upstream", options_.name}, {"effect", "messages in flight are sent again"}});
  }
  return {};
}

void MqttUpstream::start() {
  feeder_.start(sources_);
  client_.start(loop_.now());
  pump_.start();
}

void MqttUpstream::finish() {
  finishing_ = true;
  client_.finish();
}

bool MqttUpstream::drained() const {
  return client_.state() != bridge::Client::State::ready || client_.outbox().in_flight() == 0;
}

void MqttUpstream::stop() {
  if (!pump_.stop()) return;
  token_.reset();
  feeder_.stop();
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

void MqttUpstream::pump() {
  const Instant now = loop_.now();
  const bridge::Rate rate = options_.rate ? options_.rate(loop_.wall_now()) : bridge::Rate();
  client_.set_rate(rate);
  if (connection_ && client_.deadline() <= now) client_.transmitted(connection_->bytes_acked(), now);
  client_.tick(now);
  using State = bridge::Client::State;
  if ((client_.state() == State::preparing || client_.state() == State::ready) && std::exchange(awaits_connack_, false))
    feeder_.connected();
  const bool sends = !finishing_ && client_.state() == bridge::Client::State::ready && rate.per_second != 0U;
  const Instant due = sends ? feeder_.feed() : Instant::max();
  client_.pump(now);
  while (true) {
    std::vector<bridge::Effect> effects = client_.take_effects();
    const std::vector<bridge::RunEvent> events = client_.outbox().take_events();
    if (effects.empty() && events.empty()) break;
    for (bridge::Effect& effect : effects) apply(effect);
    for (const bridge::RunEvent& event : events) feeder_.apply(event);
  }
  feeder_.advance();
  note_state();
  write_record();
  pump_.at(std::min({due, client_.deadline(), options_.rate ? now + 1s : due}));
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
    auto released = guarded(token_, [this, id = release->packet_id] {
      client_.released(id);
      pump_.soon();
    });
    queue_ ? queue_->release(release->packet_id, released) : released();
  } else if (const auto* reset = std::get_if<fx::Reset>(&effect)) {
    for (const auto& [route, messages] : options_.messages)
      if (messages.copies && reset->retains) messages.copies->send_all();
    auto done = guarded(token_, [this] {
      client_.reset_done(loop_.now());
      pump_.soon();
    });
    queue_ ? queue_->reset(done) : done();
  }
}

void MqttUpstream::connect() {
  const MqttUpstreamOptions::Broker& broker = options_.brokers[broker_];
  ++feeder_.servers[broker_].attempts;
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
  awaits_connack_ = true;
  client_.opened(*login_, loop_.now());
  pump_.soon();
}

port::Consumed MqttUpstream::on_data(port::Connection& connection, ByteView bytes) {
  if (&connection != connection_.get()) return {bytes.size(), 0};
  const bool was_ready = client_.state() == bridge::Client::State::ready;
  const size_t waiting = client_.outbox().messages();
  const auto [taken, wanted] = client_.receive(bytes, loop_.now());
  // A broker that answers pings, but acknowledges no message, proves nothing.
  const bool progress = waiting == 0 ? taken > 0 : client_.outbox().messages() < waiting;
  if (was_ready && progress && client_.state() == bridge::Client::State::ready) connection.delivered();
  // A broker closes the connection behind its refusal. If on_close() came first, the reason and its back-off were lost.
  if (client_.state() == bridge::Client::State::idle)
    for (bridge::Effect& effect : client_.take_effects()) apply(effect);
  pump_.soon();
  return {taken, wanted};
}

void MqttUpstream::on_close(port::Connection& connection, const Error& why) {
  if (&connection != connection_.get()) return;  // it was closed here
  dead_ = std::move(connection_);
  const std::string cause = port::connection_cause(why);
  connection_failed(cause);
  client_.closed(cause, loop_.now(), why.code == port::net_errors::closed || why.code == port::net_errors::reset);
  pump_.soon();
}

void MqttUpstream::connection_failed(const std::string& reason) {
  feeder_.server_failed(broker_, reason);
  feeder_.servers[broker_].ready = false;
  broker_ = (broker_ + 1) % options_.brokers.size();
}

void MqttUpstream::note_state() {
  const bool ready = client_.state() == bridge::Client::State::ready;
  if (connection_ && queue_) connection_->pause_reading(queue_->full());
  if (ready && !std::exchange(feeder_.servers[broker_].ready, true))
    log_info("upstream_connected", {{"upstream", options_.name}, {"address", options_.brokers[broker_].url}});
  if (ready) feeder_.server_works(broker_);
  if (options_.on_state && std::exchange(announced_, ready) != ready) options_.on_state(ready);
  if (const uint64_t unreadable = client_.stats().unreadable;
      std::exchange(unreadable_logged_, unreadable) != unreadable)
    log_warn("bridge_message_unreadable", {{"upstream", options_.name}, {"effect", "the message is dropped"}});
}

void MqttUpstream::write_record() {
  if (!client_.record_due()) return;
  port::WriteBatch entries;
  entries.put(record_key(options_.name), client_.record());
  committer_.request_alone(std::move(entries), guarded(token_, [this, saved = feeder_.saving()]() mutable {
                             saved();
                             client_.record_written(loop_.now());
                             pump_.soon();
                           }));
}

// --- status

UpstreamStatus MqttUpstream::status() const {
  using State = bridge::Client::State;
  UpstreamStatus s;
  s.name = options_.name;
  const bridge::Outbox& outbox = client_.outbox();
  s.unacked_events = outbox.messages();
  s.unacked_bytes = outbox.bytes();
  feeder_.add_status(s, broker_);
  for (const link::ReceiverStatus& r : s.receivers) s.peers.push_back(r.address);
  s.answers = feeder_.answers();
  if (client_.state() == State::idle) return s;
  link::ReceiverStatus& r = s.receivers[broker_];
  r.state = client_.state() == State::ready       ? link::ReceiverState::ready
            : client_.state() == State::preparing ? link::ReceiverState::resuming
                                                  : link::ReceiverState::connecting;
  if (const std::string trouble = client_.trouble(); !trouble.empty()) {
    r.pause_reason += (r.pause_reason.empty() ? "" : "; ") + without_server_text(trouble);
    if (trouble.contains(kServerSays)) s.answers[broker_] = trouble;
  }
  r.in_flight_batches = outbox.in_flight();
  r.in_flight_bytes = outbox.bytes();
  return s;
}

std::vector<MetricValue> MqttUpstream::metrics() const {
  std::vector<MetricValue> out = values_of(client_.stats());
  uint64_t copies = 0;
  for (const auto& [route, messages] : options_.messages) copies += messages.copies ? messages.copies->sent() : 0;
  out.push_back({"retained_copies",
                 {"bridge_retained_copies_total", "Retained values that were sent besides the messages of routes."},
                 {},
                 copies});
  if (!queue_) return out;
  for (const MetricValue& value : values_of(queue_->stats())) out.push_back(value);
  return out;
}

}  // namespace ph::relay
