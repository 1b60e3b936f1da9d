// ClientWills: the wills of a broker's clients that routes take, so that another site can publish them when it loses
// this one (service/link/docs/link_states.md). The broker implements it, and the event plane calls it on its loop.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "port/message_sink.h"

namespace ph::port {

class ClientWills {
 public:
  struct Will {
    Message message;
    uint32_t delay = 0;  // seconds
  };

  virtual ~ClientWills() = default;

  /// Each connection's will has an id of its own, which is never 0. Also looks for wills that the routes did not take
  /// when their clients connected; watch() tells of those later.
  virtual std::vector<uint64_t> list() = 0;
  /// Returns nullopt if the will has ended.
  virtual std::optional<Will> find(uint64_t id) const = 0;
  /// Runs `changed` for wills that have begun or ended.
  [[nodiscard]] virtual std::shared_ptr<void> watch(std::function<void(const std::vector<uint64_t>& ids)> changed) = 0;
  /// Another site has published this will. Makes its client announce itself again, unless a retained value does so.
  virtual void revive(uint64_t id) = 0;
};

}  // namespace ph::port
