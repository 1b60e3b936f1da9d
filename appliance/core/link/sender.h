// Sender: the sending side of the link. Pure. It keeps the window of unacknowledged batches of one upstream over all
// receivers, distributes batches, decides which receivers must be asked before a batch is sent again, and settles each
// stream. The driver (service/link) executes the effects in order: persist, then send, then apply.
//
// Rules:
// - The state of a receiver is a set of ranges. A batch is acknowledged when ranges of ACK or RESUMED cover it.
// - settled = end of the contiguous acknowledged prefix. It is part of every EVENTS frame and never decreases.
// - Before the first bytes of a stream go to a receiver, durable() must confirm WillUse.
// - After a start, no event of a stream is sent before each receiver that an earlier run may have used has answered
//   RESUME, or was unreachable for resume_timeout.
// - The unacknowledged batches of a lost receiver are uncertain. They are sent again to this receiver after it has
//   answered RESUME, or to another one: messages after resume_timeout, lines after lines_timeout, while newer lines
//   pass them. The second case is counted as rerouted: the batches leave only after counted() confirms that the count
//   is on disk, so that no possible copy is forgotten in a crash. With one configured receiver they wait.
// - Pending batches of a stream leave in ascending order, and those of one key (order_key.h) in the order of their
//   offers, also if they belong to different streams.
// - If a receiver with batches in flight makes no progress for request_timeout, it is disconnected. Progress is an ACK
//   of accepted events, a RESUMED or a CREDIT. Bytes that its kernel accepts do not count: the kernel of a stopped
//   process accepts them for hours (docs/heartbeat.md).
// - Connects are retried with back-off from probe_min to probe_max, with jitter. Only an ACK or RESUMED resets the
//   back-off, not a TCP connect or HELLO. Otherwise a receiver that closes connections right after HELLO would be
//   retried at the highest rate.
// - If a receiver has positions above the end of the stream, or other content, the stream gets a new id (Renew).
// - A batch has at most the bytes that receivers acknowledge in about a second (batch_bytes()), and the first ones to a
//   receiver have at most 16 KiB, so that a link of 50 kbit/s makes progress within each request_timeout.
// - An address can have several connections. Each one is a receiver with its own flow. All connections to an address
//   count as one receiver for WillUse and for the state of an earlier run.
// - With a configured rate, frames are sent only within SendRate. Resent batches count.
// - Only hop acknowledgements affect the health of receivers and the window; far acknowledgements only release sources.
// - Strict (sender_strict.h): receivers only stage batches. One owner of each range is recorded durably (Own, owned())
//   before this receiver alone publishes it. Staged batches of a lost receiver therefore go elsewhere at once, but the
//   sender waits for owners.
// - No event loses a detail on a link. A stream waits for a receiver that can store its next batch whole.
// - A batch is cut to the credit of its receiver. Only blocks that cannot be cut may exceed it.
// - Balancing: the events of one key use one connection until that fails (docs/balance.md).
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/limits.h"
#include "base/metrics.h"
#include "base/random.h"
#include "base/time.h"
#include "codec/link/frames.h"
#include "core/link/hash.h"
#include "core/link/order_key.h"
#include "core/link/range_set.h"

namespace ph::link {

using ReceiverIndex = size_t;  // a connection, see SenderOptions::connections
using SourceIndex = size_t;

/// Longer than a reboot, or than the repair of a route in the network.
inline constexpr Duration kLinesTimeout = 3min;

/// Compression of EVENTS. automatic: while that costs little CPU time, or the link is
/// slower than compression.
enum class Compress : uint8_t { none, zstd, automatic };

/// The keys whose latest lines went to another address than the one that their hash selects.
using MovedKeys = std::map<OrderKey, std::string>;

struct SenderOptions {
  struct Receiver {
    std::string address;
    uint32_t weight = 1;
  };
  std::vector<Receiver> receivers;
  /// Connections to each address: connection i belongs to receivers[i / connections].
  size_t connections = 1;
  Compress compress = Compress::none;
  bool metered = false;
  /// No batch is cut to less credit than this; receivers grant more (CREDIT).
  size_t frame_min = 4096;
  /// If set, a hash of each event selects the receiver (hash.h). The order of events with the same key in a stream is
  /// kept, also when a partition moves: its events go to the new owner only after the old one has acknowledged all
  /// earlier ones. A receiver that is lost for resume_timeout loses its partitions until it returns.
  std::optional<HashRule> hash;
  /// Without a hash: batches of lines take turns over the connections, and so lose their order.
  bool round_robin = false;
  size_t window_bytes = limits::kWindowDefault;  // maximum of unacknowledged bytes
  Duration request_timeout = limits::kRequestTimeout;
  Duration resume_timeout = limits::kResumeTimeout;
  /// Time for which unanswered lines wait for their lost receiver. With a hash, resume_timeout applies instead.
  Duration lines_timeout = kLinesTimeout;
  Duration probe_min = limits::kProbeMin;
  Duration probe_max = limits::kProbeMax;
  Duration probe_quick = 1s;  // maximum delay early in an outage; later a share of its duration, up to probe_max
  /// Receivers report a reject again until the sender sends them a higher `settled`. The sender does this only when the
  /// source has stored its cursor behind the reject, so that a crash loses neither the dead letter nor its count: when
  /// stored() confirms it, or, without `confirms_stored`, this long after Advanced. Sources store their cursor within a
  /// second. A reject for parking always waits for stored().
  bool confirms_stored = false;
  Duration reject_linger = 10s;
  /// No event is published twice after any failure, at the cost of one more round trip and sync per batch.
  bool strict = false;
  /// Earlier runs were strict as well: only receivers in Owned or `published` can have published events.
  bool strict_before = false;
  /// Maximum time to wait for an unreachable owner. Its ranges then go elsewhere, counted as rerouted.
  Duration strict_give_up = Duration::max();
  std::vector<uint32_t> priorities{};  // by source; missing ones are 0 (docs/flight.md)
  MovedKeys moved_keys{};              // the last result of take_moved_keys() in an earlier run
};

/// Consecutive blocks of one stream, like port::Batch, which code in core/ cannot include.
struct SenderBatch {
  StreamId stream;
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t events = 0;
  Slice packed;
  uint32_t fingerprint = 0;
  bool spare = false;  // Events::spare for all further frames of its source
};
/// Positions that only one receiver may publish, as recorded by Own.
struct SenderOwned {
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t attempt = 0;
  std::string receiver;   // its address
  bool given_up = false;  // the sender no longer waits for it; it may have published them
};
struct SenderStream {
  StreamId stream;
  uint64_t settled = 0;
  uint64_t far = 0;
  /// End of the positions that an earlier run may have sent; the end of the log or file at start is sufficient. It
  /// limits the number of events that count as rerouted after a restart, and detects that the disk of this node was
  /// restored from an older copy (Renew). UINT64_MAX: unknown.
  uint64_t assigned = UINT64_MAX;
  std::vector<std::string> receivers;
  std::vector<SenderOwned> owned;  // strict
  uint64_t published = 0;          // strict: lower positions are published, even if the cursor of the source is older
  std::map<std::string, uint64_t> assigned_at{};  // by address: a lower `assigned` for this receiver
};

namespace effect {
struct Connect {
  ReceiverIndex receiver;
};
/// Final: the driver does not call disconnected() for it, and passes no more input of the old connection.
struct Disconnect {
  ReceiverIndex receiver;
  std::string reason;
};
struct Send {
  ReceiverIndex receiver;
  Encoded frame;
  bool answer = false;  // a response to a request of the receiver, which no window limits
};
struct WillUse {
  SourceIndex source;
  StreamId stream;
  ReceiverIndex receiver;
};
/// A receiver had these positions of a batch without events before this run sent anything of it. Precedes the Advanced
/// that passes it.
struct Found {
  SourceIndex source;
  StreamId stream;
  uint64_t first;
  uint64_t last;
};
struct Advanced {
  SourceIndex source;
  StreamId stream;
  uint64_t settled;
  uint64_t events;
  uint64_t duplicates;
};
struct FarAdvanced {
  SourceIndex source;
  StreamId stream;
  uint64_t far;
};
/// The positions [first, last) are durable at the end of their path, although earlier ones are not.
struct FarAhead {
  SourceIndex source;
  StreamId stream;
  uint64_t first;
  uint64_t last;
};
/// An encoded block, with its positions, that the receiver rejected permanently. Precedes the Advanced that includes
/// it.
struct Rejected {
  SourceIndex source;
  StreamId stream;
  uint64_t first;
  uint64_t last;
  Slice block;
  std::string reason;
};
/// This number of events may arrive at two receivers. The sender sends nothing of the stream before counted().
struct ReroutedUnasked {
  SourceIndex source;
  StreamId stream;
  uint64_t events;
};
/// Strict: record durably that only this receiver may publish [first, last), replacing earlier records of these
/// positions, then call owned().
struct Own {
  SourceIndex source;
  StreamId stream;
  ReceiverIndex receiver;
  uint64_t first;
  uint64_t last;
  uint64_t attempt;
};
struct Renew {
  SourceIndex source;
  StreamId stream;
};
/// All receivers hold the stream, and no receiver has events from `from` on. If still_parked() is true, a source that
/// can read these events again takes them back and then calls taken_back(). next() returns no more events of the stream
/// until Released.
struct Parked {
  SourceIndex source;
  StreamId stream;
  uint64_t from;
};
struct Released {
  SourceIndex source;
  StreamId stream;
};
/// There is room for more events, after there was none: pull from the sources.
struct CapacityAvailable {};
}  // namespace effect
using SenderEffect =
    std::variant<effect::Connect, effect::Disconnect, effect::Send, effect::WillUse, effect::Found, effect::Advanced,
                 effect::FarAdvanced, effect::FarAhead, effect::Rejected, effect::ReroutedUnasked, effect::Own,
                 effect::Renew, effect::Parked, effect::Released, effect::CapacityAvailable>;

enum class ReceiverState : uint8_t { idle, connecting, resuming, ready };

struct ReceiverStatus {
  std::string address;
  ReceiverState state = ReceiverState::idle;
  std::string last_error;
  std::string pause_reason;  // why the receiver accepts no events of some streams; empty: it accepts all
  uint64_t held_streams = 0;
  uint64_t in_flight_batches = 0;
  uint64_t in_flight_bytes = 0;
  uint64_t uncertain_batches = 0;
  uint64_t owned_batches = 0;  // strict: only this receiver may publish them, and it has not confirmed that it did
  uint64_t connects = 0;       // attempts
  uint64_t failures = 0;

  using Self = ReceiverStatus;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(held_streams, {"upstream_paused_streams", "Streams whose events the receiver does not accept now."}),
      PH_METRIC(in_flight_batches, {"upstream_in_flight_batches", "Batches that are not acknowledged."}),
      PH_METRIC(in_flight_bytes, {"upstream_in_flight_bytes", "Bytes that are not acknowledged."}),
      PH_METRIC(uncertain_batches, {"upstream_uncertain_batches", "Batches that an unreachable receiver may have."}),
      PH_METRIC(owned_batches, {"upstream_owned_batches", "Batches that only this receiver may publish."}),
      PH_METRIC(connects, {"upstream_connects_total", "Attempts to connect."}),
      PH_METRIC(failures, {"upstream_failures_total", "Failed or lost connections."}),
  };
};
static_assert(all_declared<ReceiverStatus>(offsetof(ReceiverStatus, held_streams)));
/// A range owner that the sender waits for.
struct AwayOwner {
  std::string address;
  bool configured = true;
  uint64_t batches = 0;
  std::vector<StreamId> streams;  // at most kAwayStreamsShown streams
};
inline constexpr size_t kAwayStreamsShown = 3;

/// The settled positions of a stream that have no far acknowledgement.
struct FarWait {
  SourceIndex source = 0;
  RangeSet positions;
  std::vector<uint64_t> given_below{};  // by connection: the end of the positions that it may have got
  uint64_t opened = 0;                  // lower for a stream that its source has listed or offered earlier
};

class Sender {
 public:
  /// `random` must outlive the sender.
  static std::unique_ptr<Sender> make(SenderOptions options, Random& random);
  virtual ~Sender() = default;

  /// Registers a source before start(). `streams` comes from EventSource::open_streams().
  virtual SourceIndex add_source(std::vector<SenderStream> streams, bool wants_far) = 0;
  virtual void start(Instant now) = 0;

  // Inputs. After Connect, the driver calls connected() when both HELLOs have been exchanged, or disconnected().
  // The TCP connection exists and HELLO was sent. If the receiver closes it now, the back-off increases.
  virtual void reached(ReceiverIndex receiver) = 0;
  virtual void connected(ReceiverIndex receiver, const Hello& peer, Instant now) = 0;
  virtual void disconnected(ReceiverIndex receiver, std::string reason, Instant now) = 0;
  /// Processes RESUMED, ACK, CREDIT, HOLD, RELEASE, PING, PONG and GOODBYE; ANSWER is only a sign of life. A frame that
  /// violates the protocol, such as an ACK of positions that were never sent, causes a Disconnect with a reason.
  virtual void received(ReceiverIndex receiver, const Frame& frame, Instant now) = 0;
  /// Sets the time without input after which this connection gets a PING. Default: a third of request_timeout.
  virtual void set_heartbeat(ReceiverIndex receiver, Duration interval) = 0;
  /// Sends a PING now if half of that time has passed, so that it shares a packet with another frame.
  virtual void ping_early(ReceiverIndex receiver, Instant now) = 0;
  virtual void durable(SourceIndex source, StreamId stream, ReceiverIndex receiver, Instant now) = 0;

  /// The count of ReroutedUnasked for the stream is on disk.
  virtual void counted(SourceIndex source, StreamId stream, Instant now) = 0;

  /// Returns true if no receiver has got the events of Parked since. Otherwise they may be offered again.
  virtual bool still_parked(StreamId stream, uint64_t from) = 0;
  /// The source took back the events of Parked. Call it right after still_parked() returned true, before any other
  /// input.
  virtual void taken_back(StreamId stream, uint64_t from, Instant now) = 0;

  /// The record of Own is on disk.
  virtual void owned(SourceIndex source, StreamId stream, uint64_t first, uint64_t attempt, Instant now) = 0;

  /// The source's cursor of the stream is durable up to `settled`, with all dead letters below it.
  virtual void stored(SourceIndex source, StreamId stream, uint64_t settled, Instant now) = 0;

  /// Returns the number of bytes that offer() may bring now, because they could be sent at once. 0 if no receiver is
  /// ready, the links have their maximum in flight (docs/flight.md), or the window is full. Memory stays below twice
  /// the window: up to one more window can wait for a lost receiver, or in streams that all ready ones hold.
  virtual size_t room() const = 0;
  /// The same for one source. Also 0 while many of its bytes are parked because of HOLD, so that the share of other
  /// sources stays free, and while one of its streams has kSpanMax batches above its settled position.
  /// A source with a priority has room for one batch more than the others.
  virtual size_t room(SourceIndex source) const = 0;
  /// Returns the maximum length of the next batch: at most the bytes that the slowest receiver takes in a second.
  virtual size_t batch_bytes() const = 0;
  /// Sets the maximum bytes per second over all receivers; nullopt: no limit, 0: send nothing.
  virtual void set_rate(std::optional<uint64_t> rate, Instant now) = 0;
  /// Adds the next batch of a source. Its positions follow the stream's last batch or its settled position.
  virtual void offer(SourceIndex source, SenderBatch batch, Instant now) = 0;
  /// The stream has ended. When it is settled, CLOSE goes to every connected receiver that used it.
  virtual void close_stream(StreamId stream) = 0;

  virtual std::map<StreamId, FarWait> far_waits() const = 0;
  /// Settled positions are durable at the end of their path, although no ACK of this stream has reported it.
  virtual void far_reached(StreamId stream, Range positions, Instant now) = 0;

  virtual void tick(Instant now) = 0;
  /// Returns the latest time for the next tick(); Instant::max() if none is needed.
  virtual Instant deadline() const = 0;
  /// Returns the effects to execute, in order, and clears the list.
  virtual std::vector<SenderEffect> take_effects() = 0;
  /// Returns all moved keys if they have changed since the last call. The driver stores them for the next run.
  virtual std::optional<MovedKeys> take_moved_keys() = 0;

  virtual std::vector<ReceiverStatus> receivers() const = 0;
  virtual ReceiverState state(ReceiverIndex receiver) const = 0;
  virtual uint64_t unacked_events() const = 0;
  virtual uint64_t unacked_bytes() const = 0;
  /// Strict: number of batches whose owner is no longer configured. They wait for it until strict_give_up or give_up().
  virtual uint64_t stranded_batches() const = 0;
  /// Strict: lost receivers that may have published events; the sender waits for them.
  virtual std::vector<AwayOwner> away_owners() const = 0;
  /// Strict: stops waiting for the receivers at this address, unless they are connected. Their ranges go elsewhere,
  /// after they are counted as rerouted. Returns the number of batches. The caller has recorded the decision.
  virtual uint64_t give_up(const std::string& address, Instant now) = 0;
  /// Returns the number of batches for which the sender stopped waiting for the owner, since the start.
  virtual uint64_t given_up_batches() const = 0;
};

}  // namespace ph::link
