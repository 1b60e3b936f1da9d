// Reporter: the frames of one connection that carry no events: heartbeat, reports and tallies. On a quiet link they are
// most of the bytes, so they are sent on change, compressed, and in the packets of other frames
// (core/link/docs/heartbeat.md). Event plane's loop.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "codec/link/delta.h"
#include "core/link/reports.h"
#include "port/loop.h"
#include "port/network.h"
#include "port/tallies.h"
#include "service/link/state_announcements.h"

namespace ph::relay {

class Reporter {
 public:
  /// Reports of other nodes and tallies get this part of a link that is limited or full.
  static constexpr uint64_t kShare = 20;

  struct Options {
    bool metered = false;
    bool compress = false;
  };
  /// The room for one call.
  struct Budget {
    uint64_t bytes = 0;
    bool link_full = false;
    bool before_batch = false;  // its packet has room for more
  };
  /// `connection` outlives the object.
  Reporter(const Options& options, const link::Hello& peer, port::Connection& connection, port::Loop& loop);

  /// Responds to HEARTBEAT.
  void agree(Duration interval);
  Duration heartbeat() const { return heartbeat_.value_or(link::kReportInterval); }
  /// Sends the reports that are due. Returns true if a PING should share their packet. `reports` outlives the object.
  bool report(const link::Reports& reports, Budget budget);
  /// `held`: the receiver holds streams.
  void send_tallies(port::TallySource& tallies, const std::string& address, Budget budget, bool held);
  /// Sends the announcements that this connection has not carried.
  void announce(const StateAnnouncements& all);
  /// Sends the frames that wait for a packet with events.
  void flush();

  /// Call when the sender writes a frame.
  void frame_sent(size_t bytes);
  /// Call when a request of the fleet is written.
  void request_sent();
  /// Call when the receiver has acknowledged events.
  void acknowledged() { acknowledged_at_ = loop_.now(); }

 private:
  uint64_t share_of(Budget budget, uint64_t& acked_before) const;
  void add_own(link::ReportSchedule::Numbers numbers);
  size_t add(const link::Frame& frame);
  void flush_soon();

  const Options options_;
  const NodeId peer_;
  const bool compress_;
  port::Connection& connection_;
  port::Loop& loop_;
  std::optional<Duration> heartbeat_;  // nullopt until the HEARTBEAT of the receiver
  const link::Reports* reports_ = nullptr;
  link::ReportSchedule schedule_;
  link::Reports::Cursor cursor_;
  link::DeltaWriter deltas_;
  std::string unsent_;
  std::unique_ptr<port::Timer> timer_;
  uint64_t sent_bytes_ = 0;  // by the sender, since the last report()
  uint64_t acked_at_report_ = 0;
  uint64_t acked_at_tallies_ = 0;
  uint64_t tally_bytes_ = 0;  // sent beyond their share
  uint64_t announced_ = 0;    // StateAnnouncements::changes
  Instant tallies_at_ = Instant::min();
  Instant acknowledged_at_ = Instant::min();
  std::optional<Instant> held_since_;
};

}  // namespace ph::relay
