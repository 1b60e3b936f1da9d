// FarCheck: finds the events that the receivers of an upstream have acknowledged and then lost, before the end of their
// path (core/link/docs/far_owed.md). It asks each connection with RESUME. A settled position is lost if it has no far
// acknowledgement, and no receiver owes one. Owned by an Upstream.
#pragma once

#include <algorithm>
#include <functional>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "core/link/sender.h"
#include "port/loop.h"
#include "service/link/away_times.h"
#include "service/link/letter_copies.h"

namespace ph::relay {

class FarCheck {
 public:
  // The interval doubles while no connection changes.
  static constexpr Duration kIntervalMin = 1s;
  static constexpr Duration kIntervalMax = 60s;
  /// For spare copies alone, on a metered link or with very many streams. A lost disk also changes a connection.
  static constexpr Duration kSpareIntervalMax = 15min;
  static constexpr size_t kStreamsAsked = 32;  // in one RESUME

  static constexpr link::SourceIndex kLetters = std::numeric_limits<link::SourceIndex>::max();  // FarWait::source

  struct Options {
    std::vector<std::string> addresses;
    size_t connections = 1;       // to each address
    Duration gone_after{};        // an address that is unreachable for this time owes nothing
    Duration spare_gone_after{};  // the same for sources that only keep spare copies
    bool metered = false;
    AwayTimes away{};
    std::function<bool(link::SourceIndex)> awaited{};  // port::EventSource::awaits_far()
    std::function<void(size_t connection, const link::Resume&)> send{};
    std::function<void(StreamId, const link::FarWait&)> lost{};
    std::function<void(StreamId, const std::vector<link::Span>&)> dead{};  // runs before their far acknowledgement
  };
  FarCheck(Options options, link::Sender& sender, LetterCopies& letters, port::Loop& loop);

  /// The connection has resumed.
  void connected(size_t connection);
  void disconnected(size_t connection);
  /// Returns false if the frame answers no request of this object.
  bool take(size_t connection, const link::Resumed& answer);
  /// Treats the addresses that are unreachable now as gone, until they return. Returns false, for a limited time, while
  /// their events can still go to another one. `resending`: lost events are on their way.
  bool may_free_spares(bool resending);
  /// Returns true if the events that this receiver may have lost before it connected have been reported.
  bool checked(size_t connection) const { return connections_[connection].checked; }
  bool has_receiver() const { return std::ranges::any_of(connections_, &Connection::up); }

 private:
  struct Connection {
    bool up = false;
    bool answered = false;  // in the running check; it stays valid, so a link that keeps breaking prevents none
    bool in_check = false;  // since its beginning
    bool checked = false;
    size_t unanswered = 0;
    Instant down_since{};
  };
  struct Address {
    bool written_off = false;
    bool long_gone = false;  // for `spare_gone_after`, as of the running check
  };
  bool any_of_address(size_t address, bool Connection::* flag) const;
  bool write_off_unreachable();
  bool awaits_receiver() const;
  void spare_absent(link::FarWait& wait) const;
  std::map<StreamId, link::FarWait> far_waits() const;
  void begin();
  void ask(size_t connection);
  void conclude();

  Options options_;
  link::Sender& sender_;
  LetterCopies& letters_;
  port::Loop& loop_;
  std::vector<Connection> connections_;
  std::vector<Address> addresses_;
  std::optional<Instant> rescuing_since_;  // may_free_spares() has returned false
  Instant patient_until_{};   // after an outage of all addresses, the others may still be in their back-off
  bool writing_off_ = false;  // the running check
  std::map<StreamId, link::FarWait> unclaimed_;  // of the running check; empty: there is none
  Duration interval_ = kIntervalMin;
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::relay
