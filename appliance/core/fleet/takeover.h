// Takeover: the operator's signed statement that another datacenter manages the fleet (docs/takeover.md), and the
// requests that spread it and copy the manager's rows. All have the encoding of codec/peer/fields.h. Pure.
//
//   kind          request       answer
//   kTakeoverAsk  TakeoverNews  TakeoverNews
//   kCopyAsk      CopyRequest   CopyAnswer
//
// The first receiver answers both; no relay passes them on.
#pragma once

#include <string>
#include <vector>

#include "core/fleet/plan.h"

namespace ph::fleet {

inline constexpr ErrorCode kBadTakeover{"fleet.bad_takeover"};
inline constexpr link::Ask::Kind kTakeoverAsk{20}, kCopyAsk{21};

struct Takeover {
  static constexpr size_t kBytesMax = 3072;  // with its signature; it fits into a request
  static constexpr size_t kListMax = 8;

  uint64_t serial = 0;                 // the time of signing; the highest one counts
  std::string manager;                 // its node name, which is also that of the gateways' upstream to it
  std::vector<std::string> addresses;  // HOST:PORT of its receiver
  std::vector<std::string> former;     // the managers of earlier takeovers
  bool drop_queued = false;            // gateways queue nothing for a former manager until it has returned
  PH_FIELDS(serial, manager, addresses, former, drop_queued)
  bool operator==(const Takeover&) const = default;
};

struct SignedTakeover {
  std::string takeover;
  std::string signature;  // of claim()
  PH_FIELDS(takeover, signature)

  std::string claim() const { return "posthouse takeover\n" + takeover; }
};

/// Returns the takeover in a SignedTakeover. With `verify`, it must have a valid signature.
Result<Takeover> read_takeover(ByteView bytes, const Verify& verify = nullptr);

struct TakeoverNews {
  uint64_t serial = 0;  // of the sender's takeover; 0: it knows none
  std::string bytes;    // that SignedTakeover, if the other node has a lower serial
  PH_FIELDS(serial, bytes)
};

/// The manager numbers the changes of its rows. The numbers are valid within one `run`.
struct CopyRequest {
  uint64_t takeover = 0;  // its serial, on which both nodes must agree
  uint64_t run = 0;       // of the last answer; with another one, the manager begins with its first row
  uint64_t after = 0;     // the last change that has arrived whole
  uint64_t partial = 0;   // a change of which `offset` bytes have arrived
  uint64_t offset = 0;
  PH_FIELDS(takeover, run, after, partial, offset)
};

struct CopyPiece {
  uint64_t change = 0;
  std::string key;
  bool removed = false;
  uint64_t offset = 0;
  std::string bytes;
  bool continues = false;  // in the next answer
  PH_FIELDS(change, key, removed, offset, bytes, continues)
};

struct CopyAnswer {
  uint64_t run = 0;  // 0: the manager has no plans yet, so there is nothing to copy
  std::vector<CopyPiece> pieces;
  bool complete = false;  // the manager has no later change
  PH_FIELDS(run, pieces, complete)
};

}  // namespace ph::fleet
