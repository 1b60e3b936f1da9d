// ASK and ANSWER: a request of a gateway to the manager of its fleet (core/fleet/docs/requests.md). Both use no spool
// and no credit. The bytes are in frames.cc, and the bodies in core/fleet/messages.h.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <utility>

namespace ph::link {

struct Ask {
  static constexpr size_t kOriginMax = 64;
  static constexpr size_t kBodyMax = 4UL * 1024;
  /// A relay also passes on kinds that are not listed here. 9 is taken (service/link/state_announcements.h), and
  /// so are 20 and 21 (core/fleet/takeover.h).
  enum class Kind : uint8_t { certificate = 1, standing, progress, document, update, action, witness, receipts };

  uint64_t id = 0;  // unique among the open requests of a connection
  Kind kind = Kind::standing;
  uint8_t hops = 0;    // relays that the request has passed
  std::string origin;  // name of the node that made the request
  std::string body;
  bool operator==(const Ask&) const = default;
};

struct Answer {
  static constexpr size_t kBodyMax = 48UL * 1024;
  enum class Status : uint8_t {
    ok,
    refused,      // a repetition has the same result until an operator acts
    unavailable,  // another receiver or a later attempt can succeed
  };

  uint64_t id = 0;
  Status status = Status::ok;
  std::string body;  // unless the status is `ok`: the reason, for operators

  static Answer of(std::string body) { return {0, Status::ok, std::move(body)}; }
  static Answer refused(std::string reason) { return {0, Status::refused, std::move(reason)}; }
  static Answer unavailable(std::string reason) { return {0, Status::unavailable, std::move(reason)}; }
  bool ok() const { return status == Status::ok; }
  bool operator==(const Answer&) const = default;
};

using OnAnswer = std::function<void(Answer)>;

}  // namespace ph::link
