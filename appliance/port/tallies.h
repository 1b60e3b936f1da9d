// Tallies: the path audit, as the links of a node use it (core/tally/docs/README.md). Event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/ids.h"
#include "codec/event/block.h"
#include "codec/link/frames.h"

namespace ph::port {

/// The tallies for the receivers of one upstream.
class TallySource {
 public:
  virtual ~TallySource() = default;
  /// Reports the node that has answered at an address, before it gets events. All tallies are then due there again.
  virtual void connected(const std::string& address, const link::Hello& hello) = 0;
  /// Makes the tallies of an origin due again, because the receiver may have refused them for lack of its statement.
  virtual void repeat(const std::string& address, const NodeId& origin) = 0;
  /// Returns the next tally that this receiver does not have.
  virtual std::optional<std::string> next(const std::string& address) = 0;
};

class TallySink {
 public:
  enum class Arrival : uint8_t { stored, duplicate, adopted };
  /// `unproven`: nothing shows that the sender carries the origin, so it stores the events under its own id.
  enum class Permit : uint8_t { granted, denied, unproven };
  using Permits = std::function<Permit(const NodeId& origin, std::string_view name, std::string_view category)>;
  /// Returns true for the id of the sender, and for earlier ids of its certificate.
  using IsSender = std::function<bool(const NodeId& node)>;

  virtual ~TallySink() = default;
  /// Returns the upstreams of this node for its HELLO, so that a sender can name them to its successor. May be empty.
  virtual std::string onward() const = 0;
  /// Counts `events` of a block in the next group commit.
  virtual void arrived(const event::Block& block, uint64_t events, Arrival arrival) = 0;
  /// Notes that a block, which still names its origin, becomes an event of its sender.
  virtual void adopting(const NodeId& sender, const event::Block& block) = 0;
  /// Returns false if the tally is refused: it is not valid, not permitted, or there is no room.
  virtual bool take(const NodeId& sender, const std::string& name, ByteView tally, const Permits& permits,
                    const IsSender& is_sender) = 0;
};

}  // namespace ph::port
