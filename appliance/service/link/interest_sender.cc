#include "service/link/interest_sender.h"

#include <vector>

#include "codec/event/block.h"
#include "codec/event/passed_nodes.h"

namespace ph::relay {

bool InterestSender::take(const link::InterestAsk& ask) {
  if (!local_) return true;
  if (ask.categories.size() > LocalInterest::kAsksMax) return false;
  asked_.emplace();
  for (const std::string& category : ask.categories)
    if (event::category_fault(category).empty()) asked_->insert(category);
  sent_.reset();
  return true;
}

void InterestSender::send_changes(const link::Hello& peer, const port::Connection& connection) {
  if (!asked_) return;
  if (connection.answers_full()) {  // the next tick sends the changes that are left then
    due_ = true;
    return;
  }
  LocalInterest::Filters now = local_->filters_for(std::string(event::NodeMark(peer.node, peer.name).text()), *asked_);
  if (!now || now == sent_) return;
  link::Interest frame{.reset = !sent_};
  if (frame.reset) frame.categories = {asked_->begin(), asked_->end()};
  size_t bytes = 0;
  const auto add = [&](std::vector<link::Interest::Entry>& to, const link::Interest::Entry& entry) {
    to.push_back(entry);
    bytes += entry.filter.size() + 64;
    if (bytes < kFrameBytes) return;
    frame.more = true;
    send_(frame);
    frame = {};
    bytes = 0;
  };
  for (const auto& e : *now)
    if (!sent_ || !sent_->contains(e)) add(frame.added, e);
  if (sent_)
    for (const auto& e : *sent_)
      if (!now->contains(e)) add(frame.removed, e);
  frame.more = false;
  send_(frame);
  sent_ = std::move(now);
}

}  // namespace ph::relay
