// ClientInspector: shows operators which clients send the most, and which messages wait for a client.
//
// The broker implements it. All functions and callbacks run on the loop of the event plane.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"

namespace ph::port {

inline constexpr Duration kTrafficWindow = 10s;
inline constexpr size_t kTopClients = 20;

/// The input of a connected client during the last kTrafficWindow.
struct ClientTraffic {
  std::string client_id;
  std::string username;  // empty: none
  std::string address;
  uint64_t messages = 0;
  uint64_t bytes = 0;
};

/// Keeps the kTopClients rows with the most `messages`, and of the others those with the most `bytes`.
template <class Row>
void keep_top_clients(std::vector<Row>& rows) {
  if (rows.size() <= 2 * kTopClients) return;
  const auto others = rows.begin() + kTopClients;
  std::ranges::nth_element(rows, others, std::greater(), &Row::messages);
  std::ranges::nth_element(others, others + kTopClients, rows.end(), std::greater(), &Row::bytes);
  rows.resize(2 * kTopClients);
}

struct QueuedMessages {
  static constexpr size_t kRowsMax = 100;
  static constexpr size_t kPayloadMax = 1024;
  struct Row {
    std::string topic;
    std::string payload;  // its first kPayloadMax bytes
    uint64_t payload_bytes = 0;
    uint8_t qos = 0;
    bool retain = false;
    uint16_t packet_id = 0;  // 0: none
    WallTime received{};
  };
  std::vector<Row> rows;  // the first ones
  uint64_t count = 0;
};

class ClientInspector {
 public:
  virtual ~ClientInspector() = default;
  /// Answers with the result of keep_top_clients() for all clients that sent more than a few control packets.
  virtual void top_clients(std::function<void(std::vector<ClientTraffic>)> answer) = 0;
  /// Answers with the messages in flight or those of the queue; with nullopt if no session has this client id.
  virtual void messages(const std::string& client_id, bool in_flight,
                        std::function<void(std::optional<QueuedMessages>)> answer) = 0;
};

}  // namespace ph::port
