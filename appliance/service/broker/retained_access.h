// RetainedAccess: the retained messages of a broker as the event plane reads them. It needs no worker, because the
// store has a mutex. Event plane's loop.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/watchers.h"
#include "port/loop.h"
#include "port/retained_state.h"

namespace ph::broker {

struct NodeIndexes;

class RetainedAccess final : public port::RetainedState {
 public:
  RetainedAccess(NodeIndexes& indexes, port::Loop& loop);
  ~RetainedAccess() override;

  port::ClientWills& wills() override;
  bool compares() const override;
  std::unique_ptr<Search> search(std::vector<std::string> filters) override;
  std::unique_ptr<Search> search_commands(std::vector<std::string> filters, link::RetainedPath path,
                                          std::optional<link::RetainedRuns> forgotten_by) override;
  link::RetainedRuns runs() const override;
  link::RetainedDigests digests(link::RetainedPath path, std::optional<uint64_t> origin, size_t parts) const override;
  uint64_t repairs() const override;
  uint64_t raises() const override;
  uint64_t changes() const override;
  std::shared_ptr<void> watch(std::function<void()> news) override { return watchers_.add(std::move(news)); }
  std::vector<Beaten> take_beaten(std::optional<link::RetainedPath> subscription) override;
  void raise(ByteView topic, const link::BeatenValue& report, Instant reported) override;
  RetainedStamp next_stamp(ByteView topic) override;

 private:
  NodeIndexes& indexes_;
  port::Loop& loop_;
  Watchers<> watchers_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::broker
