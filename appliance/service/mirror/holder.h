// Holder: keeps the copies of other nodes' logs, and decides when this node takes one over or erases it.
//
// A takeover is always safe: if the owner has not failed, it costs only duplicates. So it needs no vote.
#pragma once

#include <map>
#include <memory>

#include "service/mirror/takeover.h"

namespace ph::mirror {

class Holder {
 public:
  static constexpr size_t kCopiesMax = 1024;  // of one owner; further ones are refused

  explicit Holder(Context& context) : context_(context) {}

  /// Errors: of the store, file.*, spool.newer_version.
  Result<> load();
  /// Serve kOpenService and kAppendService.
  void on_open(const std::string& from, ByteView log, port::Peers::Respond respond) const;
  void on_append(const std::string& from, ByteView bytes, port::Peers::Respond respond);
  /// Call regularly, if the node is in a cluster.
  void step();
  /// Ends the takeover. Call no other function afterwards, except the two below.
  void stop();

  bool writing() const;
  void describe(Status& out) const;

 private:
  enum class Fate : uint8_t { kept, taken, erased };
  struct Held {
    std::unique_ptr<HeldCopy> copy;
    Instant heard{};     // from the owner, about this copy
    Instant appended{};  // last time
    Instant check_at{};
    std::optional<Instant> unanswered_since;
    bool owner_stops = false;
    Fate fate = Fate::kept;
    std::unique_ptr<Takeover> takeover;
  };

  Result<> add(CopyRecord record);
  std::string refusal(const std::string& from, const Append& request);
  void check(uint64_t number, Held& held);
  void on_verdict(uint64_t number, const Tip& asked, const Result<std::string>& verdict);
  bool owner_failed(const Held& held) const;
  void take(Held& held, std::string_view reason);
  void erase(uint64_t number, Held& held);

  Context& context_;
  std::map<uint64_t, Held> held_;  // by Tip::copy
  std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::mirror
