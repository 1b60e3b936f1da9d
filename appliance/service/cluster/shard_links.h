// ShardLinks: the links from one shard of this node to all other shards. The links between the shards of two nodes
// share the connections of these nodes (codec/peer/node_packets.h). Used on the hub's loop.
//
// A link opens only if both nodes agree on the hosts of both shards. It has the properties that transport.h gives for
// a connection. Each side takes a new number when it closes a link, so packets of an earlier link are dropped.
#pragma once

#include <deque>

#include "codec/peer/node_packets.h"
#include "service/cluster/preloads.h"
#include "service/cluster/transport.h"

namespace ph::cluster {

/// The connections of the hub to the nodes that run shards, this node included.
class Hosts {
 public:
  struct Host {
    std::string name;
    uint32_t node = 0;  // its number in the transport
    PeerState state = PeerState::unknown;
    bool connected = false;
    PeerIdentity identity;
    uint64_t connection = 0;  // number of the last one; unique over all hosts

    bool up() const { return connected && state == PeerState::up; }
  };

  virtual ~Hosts() = default;
  /// Returns null if the node is no member. A connected host keeps its address.
  virtual const Host* find_host(ByteView name) const = 0;
  virtual void send(const Host& to, Channel channel, std::string packet, uint32_t number, uint32_t remote_number) = 0;
  virtual void reset(const Host& host, std::string reason) = 0;
  virtual Preloads& preloads() = 0;
  virtual uint32_t next_link_number() = 0;
  virtual Duration peer_timeout() const = 0;
  /// Returns the wall clock of a connected host minus that of this node; 0 if they differ by less than a second.
  virtual Duration clock_offset(const Host& host) const = 0;
  /// Returns the same difference, however small, if the host's clock is certainly ahead; otherwise 0.
  virtual Duration clock_lead(const Host& host) const = 0;
};

class ShardLinks {
 public:
  ShardLinks(Hosts& hosts, port::Loop& loop, Transport::Handler& handler)
      : hosts_(hosts), loop_(loop), handler_(handler) {}

  // --- as in Transport. These functions never call the handler; all others may.
  void send(uint32_t node, Channel channel, std::string packet);
  void reset(uint32_t node, std::string reason);
  /// As Preloads::add(), with the node numbers of the shard.
  void preload(Slice payload, PreloadTargets shards, port::Task done);
  Duration time_in_state(uint32_t node) const { return loop_.now() - links_[node].since; }
  /// Returns whether the node that runs the shard is down, or none does. Works also while the links are disabled.
  bool host_down(uint32_t node) const;
  /// Returns the clock of the shard's records minus that of this node. The link must be open.
  Duration clock_offset(uint32_t node) const;
  /// Returns Hosts::clock_lead() for the host of the shard.
  Duration clock_lead(uint32_t node) const {
    return links_[node].host ? hosts_.clock_lead(*links_[node].host) : Duration{};
  }

  /// Begins to open links under this name.
  void enable(std::string name, const PeerIdentity& identity);
  /// Closes all links until the next enable().
  void disable();
  bool enabled() const { return !name_.empty(); }
  /// Sets the shard that has a node number. Without a host it is down.
  void set_place(uint32_t node, const ShardPlace& place);
  /// Call regularly, and when the connection or the state of a host has changed.
  void update();

  void on(const Hosts::Host& from, const peer::OpenLink& request);
  void on(const Hosts::Host& from, const peer::CloseLink& request);
  /// Ignores the packets of other links.
  void on_packet(const Hosts::Host& from, Channel channel, ByteView packet, uint32_t number, uint32_t remote_number);

 private:
  struct Link {
    uint32_t node = 0;
    ShardPlace place;
    const Hosts::Host* host = nullptr;  // null: the link has no numbers
    uint32_t number = 0;
    uint32_t remote_number = 0;
    PeerIdentity identity;
    bool open = false;
    PeerState state = PeerState::down;
    Instant since{};
    Instant asked{};
  };

  void begin(Link& link);
  void ask(Link& link);
  void set_open(Link& link, bool open);
  void close(Link& link);
  void update_state(Link& link);
  void set_state(Link& link, PeerState state);

  Hosts& hosts_;
  port::Loop& loop_;
  Transport::Handler& handler_;
  std::string name_;
  PeerIdentity identity_;
  std::deque<Link> links_;  // by node number; the first is not used
};

}  // namespace ph::cluster
