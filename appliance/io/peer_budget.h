// PeerBudget: how much one peer may use of a loop and its listeners, so that no peer locks out the others. One object
// for all listeners of a loop: MQTT, links and LSD.
//
// A peer is an address until it is authenticated (of IPv6 the /64 network; with a PROXY header the announced address),
// and afterwards the certificate, pre-shared key or user. Bounds of a peer:
//   connections that have sent nothing   1/8 of the listener's maximum; for a further one the oldest is closed
//   connections not authenticated yet    1/4 of the maximum; further ones are refused
//   connections of a full listener       a peer with more than half of the loop's connections gets no further one;
//                                        other peers may exceed the maximum by 1/10
//   input of unfinished frames           kInputMax; the connection that exceeds it is closed, if others of the peer
//                                        have such input, too: one frame of any size always fits
//   CPU time for a suspect handshake     kHandshakeCostMax; above it, the peer's handshakes are suspended
//
// Pure. Owned by the loop; each accepted socket has a Place in it.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <list>
#include <string>
#include <unordered_map>

#include "base/bytes.h"
#include "base/time.h"

namespace ph::io {

class Socket;

class PeerBudget {
 public:
  static constexpr size_t kConnectionsMin = 16;                  // the first two bounds are never below this
  static constexpr uint64_t kInputMax = 64 * 1024 * 1024;        // of an address
  static constexpr uint64_t kInputMaxKnown = 256 * 1024 * 1024;  // of a certificate, key or user
  static constexpr Duration kHandshakeCostMax = 100ms;
  static constexpr int kSuspensionPerCost = 50;  // so such handshakes of one peer take at most 2 % of a processor
  static size_t silent_max(size_t connections_max) { return std::max(kConnectionsMin, connections_max / 8); }
  static size_t opening_max(size_t connections_max) { return std::max(kConnectionsMin, connections_max / 4); }
  /// Connections that a listener accepts; those above its maximum are for peers with few.
  static size_t accepted_max(size_t connections_max) { return connections_max + connections_max / 10; }

 private:
  struct Account {
    std::string name;
    bool known = false;  // authenticated
    size_t connections = 0;
    size_t opening = 0;  // of these: not authenticated yet
    uint64_t input = 0;
    std::list<Socket*> silent;  // of these: sent nothing yet; the oldest first
  };

 public:
  /// One connection's part. Must not outlive the budget.
  class Place {
   public:
    Place() = default;
    Place(const Place&) = delete;
    Place& operator=(const Place&) = delete;
    ~Place() { leave(); }

    /// Takes a place for a new connection from `address` ("1.2.3.4:5"). False: the peer has too many that are not
    /// authenticated.
    bool enter(PeerBudget& budget, Socket& socket, ByteView address, size_t connections_max);
    /// The oldest connection of this peer that has sent nothing, if they are too many; else null.
    Socket* surplus(size_t connections_max) const;
    /// The peer has sent something.
    void heard() {
      if (silent_) end_silence();
    }
    /// The peer is authenticated by this name; empty: it needs no name here and remains its address. `full`: its
    /// listener has more connections than its maximum. False: this peer gets none of these. Later calls change nothing.
    bool authenticated(ByteView name, bool full);
    /// Sets how much unfinished input is in memory. False: it is too much.
    bool hold_input(size_t bytes);
    /// Records the CPU time of one step of a TLS handshake that has failed, or has a suspect chain.
    void charge_handshake(Duration cost, Instant now);
    /// Returns true if the peer's handshakes are suspended.
    bool suspended(Instant now) const;
    void leave();
    /// Identifies the peer, for FairQueue.
    const void* owner() const { return account_; }

   private:
    void end_silence();
    void move_to(Account& account);
    PeerBudget* budget_ = nullptr;
    Account* account_ = nullptr;
    std::list<Socket*>::iterator silent_at_;
    size_t input_ = 0;
    bool silent_ = false;
    bool opening_ = false;
  };

  size_t peers() const { return accounts_.size(); }
  size_t connections() const { return connections_; }

 private:
  Account& account(std::string name, bool known);
  std::unordered_map<std::string, Account> accounts_;  // with at least one connection
  // End of each suspension, by Account::name. The CPU time that each entry has cost limits their number.
  std::unordered_map<std::string, Instant> suspended_;
  size_t connections_ = 0;
};

}  // namespace ph::io
