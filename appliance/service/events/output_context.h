// OutputContext: the settings and the parts of a node from which a protocol opens one upstream.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "base/elapsed_clock.h"
#include "core/envelope/envelope.h"
#include "core/settings/settings.h"
#include "port/crypto.h"
#include "port/event_source.h"
#include "port/kafka.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/message_sink.h"
#include "port/network.h"
#include "service/events/output.h"
#include "service/events/read_secret.h"
#include "store/commit/committer.h"
#include "store/spool/segment_log.h"

namespace ph::port {
class RetainedState;
}

namespace ph::relay {

class RenewedIds;
class Tap;

/// The referenced objects outlive the output, but the context does not.
struct OutputContext {
  const settings::Settings& settings;
  const settings::Upstream& upstream;
  std::vector<port::EventSource*> sources;  // of all routes to the upstream
  NodeId self;
  port::Loop& loop;
  port::Network& network;
  port::KeyedStore& store;
  commit::Committer& committer;
  const port::Crypto& crypto;
  const ReadSecret& read_secret;
  std::shared_ptr<port::TlsContext> tls;  // null: plain connections
  port::MessageSink* broker = nullptr;    // null: the node has none
  /// The queue of messages that the upstream's server sends to this node.
  struct Received {
    spool::SegmentLog* log = nullptr;  // null: there is no such queue
    std::function<uint64_t()> waiting_bytes;
    std::function<bool()> room;  // on the disk
  } received{};
  port::Kafka* kafka = nullptr;  // null: the machine has no client
  const ElapsedClock* clock = nullptr;
  RenewedIds* renewed_ids = nullptr;
  port::RetainedState* retained = nullptr;  // null: the node has no broker
  const Tap* tap = nullptr;

  envelope::Here here() const { return {self, settings.node.name, settings.node.site}; }
  /// Returns nullopt if the upstream sends no envelopes.
  std::optional<envelope::Here> envelopes() const { return upstream.envelope ? std::optional(here()) : std::nullopt; }
};

/// Opens the output of one protocol. Errors: of the store, net.bad_address.
using OpenOutput = Result<std::unique_ptr<UpstreamOutput>> (*)(const OutputContext& context);

class DeliveryProtocol;
/// Returns the output that delivers the events of the upstream with this protocol.
std::unique_ptr<UpstreamOutput> drive(const OutputContext& context, std::unique_ptr<DeliveryProtocol> protocol);

/// Requires addresses in the form host:port. Errors: net.bad_address.
Result<std::vector<UpstreamAddress>> addresses_of(const settings::Upstream& upstream);

/// Returns the minute of the day in the time zone of the process, for the schedule of a rate.
uint32_t local_minute(WallTime now);

}  // namespace ph::relay
