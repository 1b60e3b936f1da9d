#include "service/fleet/member_witness.h"

#include "base/name.h"

namespace ph::fleet {

void MemberWitness::seen(const std::string& name, const std::string& key) {
  if (!is_name(name) || all_.contains({name, key})) return;
  if (all_.size() < kKeysMax)
    unsent_.insert(*all_.emplace(name, key).first);
  else
    ++dropped_;
}

void MemberWitness::heard(uint32_t run) {
  reachable_ = run != 0;
  if (std::exchange(run_, run) == run) return;
  std::erase_if(all_, [this](const auto& one) { return revocations_.contains(one.second); });
  unsent_ = all_;
}

void MemberWitness::tick() {
  while (reachable_ && open_ < kOpenMax && !unsent_.empty()) {
    const auto one = unsent_.extract(unsent_.begin()).value();
    ++open_;
    // The gateway is the origin, so the receiver checks that this node may relay for it.
    host_.ask({.kind = link::Ask::Kind::witness, .origin = one.first, .body = one.second}, Way::link,
              [this, one](const link::Answer& answer) {
                --open_;
                if (answer.status == link::Answer::Status::refused) all_.erase(one);  // until its next request
                if (answer.status != link::Answer::Status::unavailable) return;
                unsent_.insert(one);
                reachable_ = false;
              });
  }
}

}  // namespace ph::fleet
