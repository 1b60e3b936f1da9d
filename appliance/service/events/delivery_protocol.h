// DeliveryProtocol: the part of an output that encodes events, sends them, and classifies the answer. The driver
// (delivery_driver.h) does the rest. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "base/limits.h"
#include "core/delivery/lane.h"
#include "port/event_source.h"
#include "service/events/output.h"

namespace ph::relay {

/// The options that all protocols have.
struct DeliveryOptions {
  std::string name;
  std::vector<std::string> json_routes;          // routes whose MQTT messages become JSON documents
  size_t window_bytes = limits::kWindowDefault;  // in memory for each source, without those of blocked destinations
  size_t batch_bytes = 1024UL * 1024;
  Duration batch_interval{};
  size_t event_bytes_max = SIZE_MAX;  // a larger event becomes a dead letter, unless the protocol splits it
  Duration request_timeout = limits::kRequestTimeout;
  /// Returns the present limit in bytes a second.
  std::function<std::optional<uint64_t>(WallTime)> rate = [](WallTime) { return std::nullopt; };
};

/// The servers of an upstream, as a DeliveryQueue sees them.
class DeliveryTarget {
 public:
  struct Traits {
    std::string name;
    std::string_view failure_log;               // the name of the log entry
    std::string_view destination = "category";  // for people
    post::Order order = post::Order::lane;
    size_t batches = 32;        // of a source, in flight at a time
    size_t combined_bytes = 0;  // requests of several destinations are sent as one up to this size
    bool sends_ids = false;     // the server may drop repeated requests, so a restart forms the same ones
    bool wraps_events = false;  // each event adds up to hundreds of bytes to a request
    /// Each request becomes an object and has a price. It may take long, and `ack = "far"` does not send it early.
    bool stores_requests = false;
    bool judges_each_event = false;  // see post::LaneContext
    bool splits_events = false;      // an event above `upstream.message_max` becomes several messages
  };
  struct Server {
    std::string address;
    bool ready = false;
    Instant not_before{};
    unsigned failures_in_row = 0;
    uint64_t failures = 0;
    uint64_t attempts = 0;
    std::string last_error;
    std::string last_answer;  // the last reason with the server's own words
  };

  DeliveryTarget(Traits own, std::string upstream, port::Loop& on)
      : traits(std::move(own)), name(std::move(upstream)), loop(on) {}
  virtual ~DeliveryTarget() = default;

  /// Events are pulled only while this is true.
  virtual bool reachable() const = 0;
  /// Returns the topic, table or index of a block; empty if the server has only one.
  virtual std::string destination_of(const event::Block& /*block*/) { return {}; }
  /// Returns the text of an MQTT message.
  virtual Slice text_of(const event::Block& message) const { return message.payload; }
  /// Returns an upper bound for the size of a request with these events, which the driver keeps within
  /// DeliveryOptions::batch_bytes. It must be the same after a restart. 0: the protocol limits its requests itself.
  virtual size_t encoded_size(std::span<const post::Piece> /*pieces*/) const { return 0; }
  /// The source will not return the positions below `settled` again, even after a crash.
  virtual void cursor_stored(StreamId /*stream*/, uint64_t /*settled*/) {}
  virtual void stream_closed(StreamId /*stream*/) {}

  /// Keeps a reason that has the server's own words for administrators, and returns it without them.
  std::string note_answer(size_t index, const std::string& reason);
  /// Returns Server::last_answer of each server.
  std::vector<std::string> answers() const;
  /// Counts and logs a failure, and sets Server::not_before.
  void server_failed(size_t index, const std::string& reason, Duration wait = {});
  void server_works(size_t index);
  std::vector<link::ReceiverStatus> receivers() const;
  /// Counts a destination that takes no events, and names the first few.
  static void add_held(link::ReceiverStatus& to, const std::string& reason);

  const Traits traits;
  const std::string name;  // of the upstream
  port::Loop& loop;
  std::vector<Server> servers;
  std::function<void()> wake;  // set by the driver; call it when the state of a connection has changed
};

class DeliveryProtocol : public DeliveryTarget {
 public:
  using Done = std::function<void(post::Answer)>;
  using DeliveryTarget::DeliveryTarget;

  /// Reads the protocol's own entries. Returns the end of the positions that a run of an older release may have sent.
  virtual std::map<StreamId, uint64_t> load(port::KeyedStore& /*store*/, const std::vector<port::OpenStream>& /*open*/,
                                            port::WriteBatch& /*obsolete*/) {
    return {};
  }
  /// Opens connections and checks timeouts. `busy`: events are on their way. Returns the time of the next call.
  virtual Instant tend(bool busy) = 0;
  /// Returns the server for the next request, preferably `first`; nullopt if none has room.
  virtual std::optional<size_t> free_server(size_t first) = 0;
  /// Returns true if a request must wait for the answers to those before it (post::Order).
  virtual bool serial(const std::string& /*destination*/) const { return false; }
  /// Returns true if the requests of a destination wait although the server works and the link has room.
  virtual bool stalls(const std::string& /*destination*/) const { return false; }
  /// Is called once for each batch, before its first request.
  virtual void begin(post::Batch& /*batch*/) {}
  /// Adds entries that must be on disk before a request for the destination is sent.
  virtual void prepare(const std::string& /*destination*/, port::WriteBatch& /*entries*/) {}
  /// Calls `done` once, unless stop() comes first. The request is valid until then.
  virtual void send(const post::Request& request, size_t server, Done done) = 0;
  /// Ends all connections.
  virtual void stop() = 0;
  virtual void add_status(UpstreamStatus& /*to*/) const {}
  virtual void add_conditions(Conditions& /*to*/) const {}
  virtual std::vector<MetricValue> metrics() const { return {}; }
};

}  // namespace ph::relay
