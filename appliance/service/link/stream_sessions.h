// StreamSessions: the sessions that send each stream, and the streams that they may not send now (HOLD). Owned by the
// intake, on the event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "codec/link/frames.h"
#include "core/link/pause_reasons.h"
#include "core/link/receiver_streams.h"

namespace ph::relay {

/// The PARK lists of one session.
class ParkLists {
 public:
  static constexpr size_t kBytesMax = 1024UL * 1024;

  /// Returns false without any change if the lists would be too large.
  bool replace(const link::Park& list);
  /// Returns null if the stream has no list.
  const std::set<std::string>* of(StreamId stream) const;

 private:
  std::map<StreamId, std::set<std::string>> lists_;
  size_t bytes_ = 0;
};

/// Interface of a session to the intake. Called on the loop.
class IntakeClient {
 public:
  virtual ~IntakeClient() = default;
  virtual void acknowledge(StreamId stream, const link::Ack& ack) = 0;
  virtual void hold(StreamId stream, std::string_view reason) = 0;
  virtual void release(StreamId stream) = 0;
  /// `bytes` of frames are processed: committed, dropped or refused.
  virtual void consumed(uint64_t bytes) = 0;
  /// Returns the name of the sending node; empty: unknown.
  virtual std::string_view node_name() const { return {}; }

  Duration heartbeat{};            // that the sender has chosen; zero: none
  std::optional<ParkLists> parks;  // nullopt: the sender is too old to wait for a denied category
};

/// The reasons why a stream is held, until none of them exists.
struct HoldReasons {
  std::string text;                // for operators of both nodes
  size_t route = SIZE_MAX;         // its spool is full; SIZE_MAX: none
  std::string blocked;             // category that is blocked
  std::string far_full;            // peer whose streams have too many far ranges
  bool staging = false;            // the staging of strict batches is full
  bool logs = false;               // the disk of the logs is full
  bool files = false;              // the disk of the files is full
  std::function<bool()> denied{};  // returns true while the sender must wait for its right to send a category
};

class StreamSessions {
 public:
  using Key = link::StreamKey;
  using Client = std::shared_ptr<IntakeClient>;

  /// Adds a session that sent events of the stream or asked about it.
  void attach(const Key& key, const Client& client) { session(key, client); }
  /// Removes a session. Returns true if no other one is left.
  bool detach(const Key& key, const Client& client);
  /// Returns the latest connected session of the stream; null: there is none.
  Client any(const Key& key) const;
  void forget(const Key& key);
  /// Removes ended sessions, and the holds of streams without any.
  void sweep();

  /// Returns true if a frame of the stream is accepted from this session. `epoch`: the number of HOLDs that the sender
  /// had received before it sent the frame.
  bool accepts(const Key& key, uint32_t epoch, const Client& client);
  /// Holds the stream and returns the number of the hold, for send_hold(); 0: the stream is held already.
  uint64_t hold(const Key& key, HoldReasons reasons);
  /// Sends HOLD to all present sessions. HOLD promises that unacknowledged events are not stored here, so the caller
  /// first waits for events of the stream that are being written. RELEASE waits for HOLD.
  void send_hold(const Key& key, uint64_t serial);
  /// Releases the streams for which `exists` returns false. Only an attempt shows whether a failing disk works again,
  /// and the sender pays for each. So after vain attempts, the streams of a sender take turns with growing pauses.
  void release(const std::function<bool(const HoldReasons&)>& exists, Instant now);
  /// Lets the next release() free a stream that is held for a denied event. Call it for each PARK of the stream:
  /// another receiver may take the parked event, and the list is then empty again before release() has looked at it.
  void end_denial(const Key& key);
  /// Notes that events of the stream are durable.
  void stored(const Key& key);
  bool held(const Key& key) const { return held_.contains(key); }
  size_t held_streams() const { return held_.size(); }
  /// Returns the reasons of these streams, as their senders get them.
  link::PauseReasons pause_reasons() const;

 private:
  struct Session {
    std::weak_ptr<IntakeClient> client;
    uint32_t epoch = 0;      // number of HOLDs sent for the stream
    bool hold_sent = false;  // the current HOLD was sent
  };
  struct Held {
    HoldReasons reasons;
    uint64_t serial = 0;
    bool hold_sent = false;
    bool again = false;  // nothing was stored since the last RELEASE
  };
  /// The vain attempts of one sender.
  struct Attempts {
    Instant since{};
    Instant next{};
  };
  void release(const Key& key);
  std::vector<Key> next_attempts(std::vector<Key> waiting, Instant now);
  Session& session(const Key& key, const Client& client);
  static void send_hold_to(Session& session, StreamId stream, std::string_view text);

  std::map<Key, std::vector<Session>> sessions_;
  std::map<Key, Held> held_;
  std::map<Key, bool> released_;  // and nothing stored since; with Held::again
  std::map<NodeId, Attempts> attempts_;
  uint64_t next_hold_ = 1;
};

}  // namespace ph::relay
