#include "sim/deployment_ledger.h"

#include <fmt/core.h>

#include <charconv>

namespace ph::sim {
namespace {

constexpr size_t kEventDigits = 5;

}  // namespace

EventCopies find_events(ByteView bytes, std::string_view mark) {
  EventCopies out;
  for (const size_t number : events_in_order(bytes, mark)) ++out[number];
  return out;
}

std::vector<size_t> events_in_order(ByteView bytes, std::string_view mark) {
  std::vector<size_t> out;
  for (size_t at = bytes.find(mark); at != ByteView::npos; at = bytes.find(mark, at + 1)) {
    const ByteView digits = bytes.substr(at + mark.size(), kEventDigits);
    size_t number = 0;
    const char* end = std::from_chars(digits.data(), digits.data() + digits.size(), number).ptr;
    if (static_cast<size_t>(end - digits.data()) == kEventDigits) out.push_back(number);
  }
  return out;
}

DeliveryLedger::DeliveryLedger(const Deployment& plan, Read read, std::string_view mark)
    : plan_(plan), read_(std::move(read)), mark_(mark), life_(plan.hosts.size()), destinations_(plan.hosts.size()) {
  for (size_t host = 0; host < plan.hosts.size(); ++host) {
    begin_life(host);
    for (size_t d = 0; d < plan.destinations.size(); ++d)
      if (plan.reaches(plan.hosts[host].group, plan.destinations[d].group)) destinations_[host].insert(d);
  }
}

void DeliveryLedger::begin_life(size_t host) {
  life_[host] = lives_.size();
  lives_.push_back({.host = host});
}

size_t DeliveryLedger::produce(size_t host, InputKind input, Instant now, bool noise) {
  events_.push_back({host, input, life_[host], now, noise});
  return events_.size() - 1;
}

/// All texts have one length, so a sender that reuses positions hits the boundaries of earlier events.
std::string DeliveryLedger::text(size_t event) const {
  return fmt::format("{}{:0{}} {} {}", mark_, event, kEventDigits, events_[event].noise ? kNoise : "login",
                     plan_.group_of(events_[event].host).filters ? kSecret : "visitor");
}

std::map<Flow, FlowCounts> DeliveryLedger::counts() const {
  std::map<Flow, FlowCounts> out;
  for (size_t d = 0; d < plan_.destinations.size(); ++d) {
    const EventCopies arrived = find_events(read_(d), mark_);
    for (size_t n = 0; n < events_.size(); ++n) {
      const LedgerEvent& event = events_[n];
      if (!destinations_[event.host].contains(d)) continue;
      FlowCounts& row = out[{d, lives_[event.life].id, name_of(event.input)}];
      ++row.produced;
      row.acknowledged += event.acknowledged ? 1 : 0;
      if (arrived.contains(n)) {
        ++row.arrived;
        row.arrived_again += arrived.at(n) - 1;
      } else if (event.excuses.contains(d)) {
        ++row.excused[*event.excuses.at(d).begin()];
      } else {
        ++(event.acknowledged ? row.lost : row.unconfirmed);
      }
    }
  }
  for (const Life& life : lives_)
    for (const auto& [input, events] : life.offered_again)
      for (const size_t d : destinations_[life.host]) out[{d, life.id, name_of(input)}].offered_again += events;
  return out;
}

std::vector<size_t> DeliveryLedger::lost_at(size_t destination) const {
  std::vector<size_t> out;
  const EventCopies arrived = find_events(read_(destination), mark_);
  for (size_t n = 0; n < events_.size(); ++n) {
    const LedgerEvent& event = events_[n];
    if (event.acknowledged && !arrived.contains(n) && destinations_[event.host].contains(destination) &&
        !event.excuses.contains(destination))
      out.push_back(n);
  }
  return out;
}

std::vector<std::string> DeliveryLedger::losses() const {
  std::vector<std::string> out;
  const auto place = [this](size_t n) { return fmt::format("#{} at {} ms", n, (events_[n].at - Instant{}) / 1ms); };
  for (size_t d = 0; d < plan_.destinations.size(); ++d) {
    std::map<std::pair<size_t, InputKind>, std::vector<size_t>> lost;
    for (const size_t n : lost_at(d)) lost[{events_[n].host, events_[n].input}].push_back(n);
    for (const auto& [source, numbers] : lost)
      out.push_back(fmt::format("lost: {} events of {} {} for {}, from {} to {}", numbers.size(),
                                plan_.hosts[source.first].name, name_of(source.second), label(d),
                                place(numbers.front()), place(numbers.back())));
  }
  return out;
}

/// Returns false in the cases of docs/guarantees.md, "Once", and after an accident.
bool DeliveryLedger::promises_once(const LedgerEvent& event, size_t destination) const {
  const Destination& to = plan_.destinations[destination];
  return plan_.accident == Accident::none && to.kind == TargetKind::files && plan_.hosts_of(to.group).size() == 1 &&
         event.input != InputKind::mqtt && !(plan_.power_cuts && is_file(event.input));
}

std::vector<std::string> DeliveryLedger::surplus() const {
  std::vector<std::string> out;
  for (size_t d = 0; d < plan_.destinations.size(); ++d) {
    const std::string bytes = read_(d);
    if (bytes.contains(kSecret)) out.push_back("not masked: an event in " + label(d));
    for (const auto& [n, copies] : find_events(bytes, mark_)) {
      if (n >= events_.size() || !destinations_[events_[n].host].contains(d) || events_[n].noise)
        out.push_back(fmt::format("out of place: #{} in {}", n, label(d)));
      else if (copies > 1 && promises_once(events_[n], d))
        out.push_back(fmt::format("repeated: #{} of {} at {} ms in {}", n, name_of(events_[n].input),
                                  (events_[n].at - Instant{}) / 1ms, label(d)));
    }
  }
  return out;
}

std::vector<std::string> DeliveryLedger::clashing_ids() {
  constexpr ByteView kIdMember = R"("id":")";
  std::vector<std::string> out;
  for (size_t d = 0; d < plan_.destinations.size(); ++d) {
    const std::string bytes = read_(d);
    for (size_t at = bytes.find(kIdMember); at != bytes.npos; at = bytes.find(kIdMember, at + 1)) {
      const ByteView rest = ByteView(bytes).substr(at + kIdMember.size());
      const std::string id(rest.substr(0, rest.find('"')));
      for (const auto& [event, copies] : find_events(rest.substr(0, rest.find('\n')), mark_))
        if (const size_t first = event_of_id_.try_emplace(id, event).first->second; first != event)
          out.push_back(fmt::format("one id for #{} and #{} in {}: {}", first, event, label(d), id));
    }
  }
  return out;
}

std::string DeliveryLedger::label(size_t destination) const {
  const Destination& to = plan_.destinations[destination];
  return plan_.groups[to.group].name + " " + name_of(to.kind);
}

}  // namespace ph::sim
