// Callbacks that may run after the end of their owner. The owner keeps a shared_ptr as a token, and destroys or
// replaces it to cancel them. One thread.
#pragma once

#include <memory>
#include <utility>

namespace ph {

/// Returns a function that calls `function` only while the object of `token` exists.
template <class Function>
auto guarded(const std::shared_ptr<void>& token, Function function) {
  return [weak = std::weak_ptr<void>(token), call = std::move(function)](auto&&... arguments) mutable -> void {
    if (!weak.expired()) call(std::forward<decltype(arguments)>(arguments)...);
  };
}

}  // namespace ph
