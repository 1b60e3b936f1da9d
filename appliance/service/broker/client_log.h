// ClientLog: writes the one log line of each decision against a client (client_causes.h), with its id, its address and
// the reason. An MQTT 3 client gets no reason, and a device seldom shows that of MQTT 5, so the operator needs it here.
//
// The rate is limited for each device, and not for each event name, so that a noisy device hides no other one
// (docs/client_log.md). All workers share one object.
//
// Threads: any. The mutex is a leaf lock; a message that is accepted never takes it.
#pragma once

#include <array>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstdint>
#include <initializer_list>
#include <mutex>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/time.h"
#include "service/broker/client_causes.h"

namespace ph::broker {

inline constexpr size_t kLoggedTextMax = 128;  // of a client id

/// A further field of a line. The keys "reason" and "detail" replace these values of the cause.
struct Note {
  std::string_view key;
  ByteView value;
};
using Notes = std::initializer_list<Note>;

class ClientLog {
 public:
  struct Subject {
    ByteView client_id;  // empty: it has sent none
    ByteView address;    // with the port; of an offline session only the network
  };
  /// The messages with Cause::publish_dropped, and the last one that has a line.
  struct Dropped {
    uint64_t count = 0;
    Instant at{};
    std::string client_id, address, topic;
  };
  /// A burst of lines passes at once, and then one line in each interval.
  struct Rate {
    int burst = 0;
    Duration interval{};
  };
  static constexpr Rate kOfDevice{10, 5s};  // each of these applies to one cause
  static constexpr Rate kOfNetwork{200, 100ms};
  static constexpr Rate kOfNode{1000, 20ms};
  static constexpr size_t kBucketsMax = 16'384;  // beyond: only the remaining rates apply to a new device

  void write(Cause cause, Subject who, Notes notes, Instant now);
  Dropped dropped() const;

 private:
  struct Bucket {
    Instant full_at{};  // when it allows a whole burst again
    uint64_t suppressed = 0;
  };
  /// The lines that were left out before this one: of the same device, and of others.
  struct Suppressed {
    uint64_t own = 0, others = 0;
  };
  std::optional<Suppressed> admit(Cause cause, Subject who, Notes notes, Instant now);
  void sweep(Instant now);

  mutable std::mutex mutex_;
  boost::unordered_flat_map<uint64_t, Bucket> buckets_;  // of devices and networks, by hash
  std::array<Bucket, kCauses> of_node_{};
  Instant next_sweep_{};
  Dropped dropped_;
};

}  // namespace ph::broker
