#include "core/delivery/sieve.h"

#include <algorithm>
#include <functional>
#include <map>
#include <utility>

namespace ph::post {
namespace {

constexpr unsigned kOrderedRefusalsMin = 24;  // enough to find one bad event, however slow the server is
constexpr uint64_t kSinglesMax = 8;           // in the last phase, most events of such a small part are bad

}  // namespace

Sieve::Sieve(Request request, Phase phase, Instant now)
    : request_(std::move(request)), phase_(phase), present_{0, request_.events}, accepted_at_(now) {}

Request Sieve::take() {
  if (phase_ == Phase::rest && good_.size() > 0) {
    // Good events are seldom alone, so the neighbours of an accepted part come next.
    const auto next =
        std::ranges::find_if(parts_, [this](const Part& p) { return p.last == good_.first || p.first == good_.last; });
    if (next == parts_.end())
      good_ = {};
    else
      std::rotate(parts_.begin(), next, std::next(next));
  }
  retried_ = parts_.empty();
  std::deque<Part>& from = retried_ ? parked_ : parts_;
  const bool last = phase_ == Phase::edge;
  present_ = last ? from.back() : from.front();
  last ? from.pop_back() : from.pop_front();
  return slice(request_, present_.first, present_.last);
}

void Sieve::accepted(Instant now) {
  const bool adjacent = good_.size() > 0 && (present_.last == good_.first || present_.first == good_.last);
  good_ = adjacent ? Part{std::min(good_.first, present_.first), std::max(good_.last, present_.last)} : present_;
  refusals_ = 0;
  accepted_at_ = now;
  if (retried_) {  // the server has changed, so it probably accepts the others too
    parts_ = merged();
    parked_.clear();
    phase_ = Phase::ordered;
  }
  if (phase_ != Phase::ordered) return;
  // The server works, so the parked events get their verdict. They precede all other parts.
  parts_.insert(parts_.begin(), parked_.begin(), parked_.end());
  parked_.clear();
}

void Sieve::refused(bool content, Instant now) {
  if (present_.size() > 1) divide();
  if (!content && present_.size() > 1) return;
  ++refusals_;
  const bool long_run =
      refusals_ >= kOrderedRefusalsMax || (refusals_ >= kOrderedRefusalsMin && now - accepted_at_ >= kOrderedTimeMax);
  if (phase_ == Phase::ordered && long_run && !parts_.empty()) {
    phase_ = Phase::edge;
  } else if (present_.size() == 1 && (phase_ == Phase::edge || parts_.empty())) {
    phase_ = Phase::rest;
    std::ranges::stable_sort(parts_, std::greater(), &Part::size);
  }
}

void Sieve::divide() {
  const Part left{present_.first, present_.first + present_.size() / 2}, right{left.last, present_.last};
  if (phase_ == Phase::rest && present_.size() <= kSinglesMax)
    for (uint64_t place = present_.last; place > present_.first; --place) parts_.push_front({place - 1, place});
  else
    parts_.insert(phase_ == Phase::ordered ? parts_.begin() : parts_.end(), {left, right});
}

void Sieve::park(Instant now) {
  parked_.push_back(present_);
  refused(true, now);
}

void Sieve::remove(std::vector<uint64_t> places) {
  for (uint64_t& place : places) place += present_.first;
  request_ = without(request_, places);
  for (std::deque<Part>* parts : {&parts_, &parked_})
    for (Part& part : *parts)
      if (part.first >= present_.last) part = {part.first - places.size(), part.last - places.size()};
  present_.last -= places.size();
  good_ = {};
}

/// Returns all parts but the present one in order, with neighbours joined.
std::deque<Sieve::Part> Sieve::merged() const {
  std::map<uint64_t, uint64_t> ranges;
  for (const std::deque<Part>* parts : {&parts_, &parked_})
    for (const Part& part : *parts) ranges[part.first] = part.last;
  std::deque<Part> out;
  for (const auto& [first, last] : ranges) {
    if (out.empty() || out.back().last != first) out.push_back({first});
    out.back().last = last;
  }
  return out;
}

std::vector<Request> Sieve::rest() const {
  std::vector<Request> out;
  for (const Part& part : merged()) out.push_back(slice(request_, part.first, part.last));
  return out;
}

}  // namespace ph::post
