#include "service/replica/journal_watch.h"

#include "base/log.h"

namespace ph::replica {
namespace {

constexpr Duration kFaultLastsAfter = 2s;
constexpr int kTimeoutsOfSilentDisk = 5;  // as for a silent node

}  // namespace

std::string JournalWatch::find_fault() {
  const commit::Committer& committer = context_.committer;
  const Instant now = context_.loop.now();
  if (std::exchange(group_, committer.groups()) != committer.groups() || !committer.busy()) {
    group_since_ = now;
    failures_ = committer.store_failures();
  }
  if (context_.reserve.exhausted()) return "the disk of " + context_.reserve.directory() + " is full";
  if (const auto& trouble = committer.trouble(); trouble && committer.store_failures() != failures_)
    return trouble->to_string();
  if (now - group_since_ >= kTimeoutsOfSilentDisk * context_.peers->peer_timeout()) return "the disk does not answer";
  return {};
}

void JournalWatch::step() {
  context_.journal_fault = find_fault();
  if (context_.journal_fault.empty() != fault_since_.has_value()) return;
  if (fault_since_) {
    fault_since_.reset();
    log_info("cluster_journal_writable");
  } else {
    fault_since_ = context_.loop.now();
    log_error("cluster_journal_unwritable", {{"reason", context_.journal_fault}});
  }
}

bool JournalWatch::lasts() const {
  return fault_since_ && context_.loop.now() - *fault_since_ >= kFaultLastsAfter;
}

}  // namespace ph::replica
