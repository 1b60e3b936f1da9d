// SessionDirectory: lists of a broker's sessions, subscriptions and topic filters for operators, and the removal of
// sessions. A list is sorted and read in pages. Each page begins behind the last row of the page before, so it costs
// the same wherever it is in a long list, and sessions that come or go between two pages move no other row.
//
// The broker implements it. All functions and callbacks run on the loop of the event plane.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"

namespace ph::port {

/// Position of a row: sessions are sorted by client id and mountpoint, subscriptions also by filter.
struct ListPosition {
  std::string client_id;
  std::string mountpoint;
  std::string filter;
  auto operator<=>(const ListPosition&) const = default;
};

struct ListPage {
  size_t rows_max = 100;
  size_t skip = 0;                    // rows in front of the page. They cost as much as rows of the page.
  std::optional<ListPosition> after;  // last row of the page before
  bool count = true;                  // List::count is needed even if that means to examine all sessions
};

/// Chooses sessions. All parts that are set must fit; none set: every session.
struct SessionChoice {
  std::vector<std::string> client_ids;  // any of these, under every mountpoint
  std::optional<std::string> username;  // verified
  std::optional<std::string> address;   // network or address of the last connection; checked by the caller
  std::optional<bool> connected = {};
  std::string client_id_part = {};  // text that the client id contains
  std::string username_part = {};
  bool empty() const {
    return client_ids.empty() && !username && !address && !connected && client_id_part.empty() && username_part.empty();
  }
};

/// Properties of an open connection.
struct ConnectionRow {
  uint16_t port = 0;           // of the client
  uint8_t protocol_level = 0;  // MQTT 3.1: 3, 3.1.1: 4, 5.0: 5
  uint16_t keep_alive = 0;     // seconds; 0: none
  bool bridge = false;         // the client is another broker
  std::string listener;        // name
  std::optional<WallTime> since;
};

struct SessionRow {
  std::string client_id;
  std::string username;    // empty: none
  std::string mountpoint;  // empty: none
  std::string address;     // of the client; while it is offline, of IPv6 the /64 network; empty: unknown
  bool connected = false;
  std::optional<WallTime> disconnected_at;  // while it is offline
  uint32_t expiry = 0;                      // seconds; kNeverExpires
  uint64_t subscriptions = 0;
  uint64_t queued = 0;
  uint64_t in_flight = 0;
  uint64_t awaiting_release = 0;                 // QoS 2 messages of the client without PUBREL
  std::optional<ConnectionRow> connection = {};  // while it is connected
  ListPosition position() const { return {client_id, mountpoint, {}}; }
};

/// Chooses subscriptions, in the same way.
struct SubscriptionChoice {
  std::optional<std::string> client_id;
  std::optional<std::string> filter;  // exactly this one, with the mountpoint
  std::optional<std::string> topic;   // filters that match this topic
  std::optional<uint8_t> qos;
  std::optional<std::string> share_group = {};
};

/// A subscription that an operator makes or ends for a client.
struct SubscriptionChange {
  std::string filter;  // as the client would write it
  bool end = false;
  uint8_t qos = 0;
  bool no_local = false;
  bool retain_as_published = false;
  uint8_t retain_handling = 0;
};

struct SubscriptionRow {
  std::string client_id;
  std::string mountpoint;
  std::string filter;  // with the mountpoint, and "$share/<group>/" in front
  uint8_t qos = 0;
  bool no_local = false;
  bool retain_as_published = false;
  ListPosition position() const { return {client_id, mountpoint, filter}; }
};

template <class Row>
struct List {
  std::vector<Row> rows;          // at most ListPage::rows_max
  std::optional<uint64_t> count;  // of all rows that fit, on every page; nullopt: not counted
  bool more = false;              // there are rows behind this page
};
using SessionList = List<SessionRow>;
using SubscriptionList = List<SubscriptionRow>;

class SessionDirectory {
 public:
  virtual ~SessionDirectory() = default;
  virtual void sessions(const SessionChoice& choice, const ListPage& page, std::function<void(SessionList)> answer) = 0;
  /// `count` is only known if the choice names nothing.
  virtual void subscriptions(const SubscriptionChoice& choice, const ListPage& page,
                             std::function<void(SubscriptionList)> answer) = 0;
  /// Ends the chosen sessions with everything in them, and disconnects their clients. Answers with their number when
  /// they are gone, on disk too.
  virtual void remove(const SessionChoice& choice, std::function<void(uint64_t removed)> answer) = 0;
  /// Closes the connections of a client id. Sessions stay as after any other end of their connection. Answers with the
  /// number of connections.
  virtual void disconnect(const std::string& client_id, std::function<void(uint64_t closed)> answer) = 0;
  /// Changes the subscriptions of a connected client, within its rules and limits. Answers when messages follow the
  /// change, with the reason code of MQTT 5 of a change that was refused, or 0; nullopt: the client is not connected.
  virtual void change_subscriptions(const std::string& client_id, std::vector<SubscriptionChange> changes,
                                    std::function<void(std::optional<uint8_t> refusal)> answer) = 0;
};

}  // namespace ph::port
