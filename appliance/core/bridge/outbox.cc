#include "core/bridge/outbox.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/result.h"

namespace ph::bridge {
namespace {

constexpr uint8_t kAbandoned = 4;
constexpr unsigned kLostReleasesMax = 3;

size_t size_of(const Message& m) {
  return m.topic.size() + m.properties.size() + m.payload.size();
}

/// Reports possible duplicates. The run sends nothing until they are counted.
void report_uncertain(auto& run, uint64_t messages, std::vector<RunEvent>& to) {
  if (messages == 0) return;
  run.counting = true;
  to.push_back({RunEvent::Kind::uncertain, run.number, 0, messages});
}

}  // namespace

// --- record

void Outbox::save(std::string& record, bool clean) {
  changed_ = false;
  put_varint(record, progress_.complete_.size());
  for (const auto& [stream, place] : progress_.complete_) {
    put_fixed<uint64_t>(record, stream.value);
    put_varint(record, place.position);
    put_varint(record, place.part);
  }
  put_varint(record, runs_.size());
  for (const auto& [number, run] : runs_) {
    put_fixed<uint64_t>(record, run->stream.value);
    put_varint(record, run->first.position);
    put_varint(record, run->first.part);
    record.push_back(static_cast<char>(run->qos | (run->abandoned ? kAbandoned : 0)));
    put_varint(record, run->id);
    put_varint(record, run->states.size());
    put_varint(record, run->accepted);
    size_t sent = run->states.size();
    while (clean && sent > 0 && run->states[sent - 1] == State::waiting) --sent;
    put_varint(record, sent);
    const auto end = run->refused.lower_bound(run->accepted);
    put_varint(record, static_cast<uint64_t>(std::distance(run->refused.begin(), end)));
    for (auto it = run->refused.begin(); it != end; ++it) {
      put_varint(record, it->first);
      put_sized(record, it->second);
    }
    run->in_record = true;
    run->accepted_saved = run->accepted;
  }
  for (const auto& [first, refused] : progress_.refused_) {
    put_fixed<uint64_t>(record, first.first.value);
    for (const uint64_t n : {first.second.position, first.second.part, refused.last.position, refused.last.part})
      put_varint(record, n);
    put_sized(record, refused.reason);
  }
}

void Outbox::saved() {
  for (const auto& [number, run] : runs_) {
    run->sendable = run->in_record;
    run->releasable = run->accepted_saved;
  }
}

bool Outbox::load(Reader& record) {
  for (uint64_t left = record.varint(); left > 0 && record.ok(); --left) {
    const StreamId stream{record.fixed<uint64_t>()};
    const uint64_t position = record.varint();
    progress_.complete_[stream] = {position, record.varint()};
  }
  for (uint64_t left = record.varint(); left > 0 && record.ok(); --left) {
    auto run = std::make_unique<Run>();
    run->stream = {record.fixed<uint64_t>()};
    run->first.position = record.varint();
    run->first.part = record.varint();
    const auto flags = record.fixed<uint8_t>();
    run->qos = flags & 3;
    run->abandoned = flags & kAbandoned;
    const uint64_t id = record.varint(), count = record.varint(), accepted = record.varint(), sent = record.varint();
    for (uint64_t refused = record.varint(); refused > 0 && record.ok(); --refused) {
      const uint64_t index = record.varint();
      run->refused[index] = record.sized();
    }
    if (!record.ok() || id == 0 || count == 0 || count > kRunMessagesMax || id + count - 1 > kPacketIdMax ||
        accepted > count || sent > count || (!run->refused.empty() && run->refused.rbegin()->first >= accepted)) {
      *this = Outbox();
      return false;
    }
    run->id = static_cast<uint16_t>(id);
    run->filled = false;
    run->accepted = run->accepted_saved = run->releasable = accepted;
    run->in_record = run->sendable = true;
    for (size_t i = 0; i < count; ++i)
      run->states.push_back(i >= accepted   ? (i < sent ? State::sent : State::waiting)
                            : run->qos == 1 ? State::done
                                            : State::accepted);
    run->repeated.resize(count);
    run->done = run->qos == 1 ? accepted : 0;
    messages_ += count - run->done;
    missing_ += count - run->done;
    ++unfilled_;
    in_flight_ += std::max<size_t>(sent, accepted) - run->done;
    run->number = next_run_++;
    by_id_[run->id] = run.get();
    next_id_ = std::max(next_id_, static_cast<uint16_t>(id + count));
    runs_.emplace(run->number, std::move(run));
  }
  while (record.ok() && !record.at_end()) {
    const StreamId stream{record.fixed<uint64_t>()};
    const Place first{record.varint(), record.varint()}, last{record.varint(), record.varint()};
    progress_.refused_[{stream, first}] = {last, std::string(record.sized())};
  }
  if (!record.ok()) *this = Outbox();
  return record.ok();
}

// --- runs

Outbox::Run* Outbox::find(uint64_t number) {
  const auto it = runs_.find(number);
  return it == runs_.end() ? nullptr : it->second.get();
}

std::optional<Outbox::Slot> Outbox::find_id(uint16_t id) const {
  auto it = by_id_.upper_bound(id);
  if (it == by_id_.begin()) return std::nullopt;
  Run* run = (--it)->second;
  const size_t index = static_cast<size_t>(id) - run->id;
  if (index >= run->states.size()) return std::nullopt;
  return Slot{run, index};
}

/// Returns the first of `count` consecutive packet ids that no run uses.
uint16_t Outbox::free_ids(size_t count) {
  size_t first = next_id_;
  for (size_t tried = 0; tried <= 2 * runs_.size() + 2; ++tried) {
    if (first + count - 1 > kPacketIdMax) first = 1;
    const auto last = static_cast<uint16_t>(first + count - 1);
    auto it = by_id_.upper_bound(last);
    if (it == by_id_.begin()) break;
    const Run& before = *(--it)->second;
    if (before.id + before.states.size() <= first) break;
    first = before.id + before.states.size();
  }
  next_id_ = static_cast<uint16_t>(first + count);
  return static_cast<uint16_t>(first);
}

uint64_t Outbox::add(StreamId stream, const Place& first, uint8_t qos, std::vector<Message> messages) {
  PH_ASSERT(!messages.empty() && messages.size() <= kRunMessagesMax, "a run has a bounded number of messages");
  auto run = std::make_unique<Run>();
  run->number = next_run_++;
  run->stream = stream;
  run->first = first;
  run->qos = qos;
  run->id = free_ids(messages.size());
  run->states.assign(messages.size(), State::waiting);
  run->repeated.resize(messages.size());
  run->messages = std::move(messages);
  messages_ += run->messages.size();
  for (const Message& m : run->messages) bytes_ += size_of(m);
  changed_ = true;
  by_id_[run->id] = run.get();
  return runs_.emplace(run->number, std::move(run)).first->first;
}

std::vector<Outbox::Restored> Outbox::restored() const {
  std::vector<Restored> out;
  for (const auto& [number, run] : runs_)
    if (!run->filled && !run->abandoned) out.push_back({number, run->stream, run->first, run->states.size()});
  std::ranges::stable_sort(out, {}, &Restored::first);
  return out;
}

bool Outbox::fill(uint64_t number, std::vector<Message> messages) {
  Run* run = find(number);
  if (!run || run->filled || run->abandoned) return false;
  if (messages.size() != run->states.size()) {
    abandon(number);
    return false;
  }
  run->filled = true;
  --unfilled_;
  missing_ -= run->states.size() - run->done;
  run->messages = std::move(messages);
  uint64_t uncertain = 0;  // connected() could not know that their QoS is lower now
  for (size_t i = 0; i < run->states.size(); ++i) {
    uncertain += run->states[i] == State::again && run->messages[i].qos_max < run->qos;
    if (i < run->accepted && !run->refused.contains(i)) overtake(*run, i);
    if (run->states[i] == State::done)
      run->messages[i] = {};
    else
      bytes_ += size_of(run->messages[i]);
  }
  report_uncertain(*run, uncertain, events_);
  for (const auto& [index, reason] : std::map(run->refused)) report_refusal(*run, index, reason);
  if (run->done == run->states.size()) events_.push_back({RunEvent::Kind::settled, number});
  return true;
}

/// The broker may have some of the messages, and must not keep their packet ids in use. It is therefore asked to
/// release all of them.
void Outbox::abandon(uint64_t number) {
  Run* run = find(number);
  if (!run || run->abandoned) return;
  if (run->qos == 1) return erase(number);
  run->abandoned = true;
  run->counting = false;
  for (size_t i = 0; i < run->states.size(); ++i) {
    if (run->states[i] == State::waiting || run->states[i] == State::again) ++in_flight_;
    if (run->states[i] != State::done) run->states[i] = State::accepted;
  }
  run->accepted = run->states.size();
  changed_ = true;
  if (run->done == run->states.size()) erase(number);
}

void Outbox::forget(uint64_t number, const Place& next) {
  if (const Run* const run = find(number)) progress_.complete_[run->stream] = next;
  erase(number);
}

void Outbox::refuse_unsent(StreamId stream, const std::string& topic, const std::string& reason) {
  for (const auto& [number, run] : runs_)
    for (size_t i = 0; run->stream == stream && i < run->messages.size(); ++i)
      if (const Message& m = run->messages[i];
          run->states[i] == State::waiting && !m.skipped && (topic.empty() || m.topic == topic))
        refuse(*run, i, reason, false);
}

void Progress::remember(StreamId stream, const Place& previous, const Place& place, const std::string& reason) {
  if (outcome(stream, place)) return;
  if (const std::string* const before = outcome(stream, previous); before && *before == reason)
    std::prev(refused_.upper_bound({stream, previous}))->second.last = place;
  else
    refused_[{stream, place}] = {place, reason};
}

const std::string* Progress::outcome(StreamId stream, const Place& place) const {
  auto it = refused_.upper_bound({stream, place});
  if (it == refused_.begin() || (--it)->first.first != stream || it->second.last < place) return nullptr;
  return &it->second.reason;
}

Place Progress::complete(StreamId stream) const {
  const auto it = complete_.find(stream);
  return it == complete_.end() ? Place{} : it->second;
}

void Progress::passed(StreamId stream, uint64_t position) {
  const auto it = complete_.find(stream);
  if (it != complete_.end() && it->second <= Place{position, 0}) complete_.erase(it);
  std::erase_if(refused_, [&](const auto& r) { return r.first.first == stream && r.second.last.position < position; });
}

void Progress::keep_streams(const std::function<bool(StreamId)>& exists) {
  std::erase_if(complete_, [&](const auto& entry) { return !exists(entry.first); });
  std::erase_if(refused_, [&](const auto& entry) { return !exists(entry.first.first); });
}

void Outbox::erase(uint64_t number) {
  const auto it = runs_.find(number);
  if (it == runs_.end()) return;
  Run& run = *it->second;
  if (!run.filled) --unfilled_;
  for (size_t i = 0; i < run.states.size(); ++i) {
    if (run.states[i] == State::done) continue;
    --messages_;
    if (!run.filled) --missing_;
    if (run.states[i] != State::waiting && run.states[i] != State::again) --in_flight_;
    if (i < run.messages.size()) bytes_ -= size_of(run.messages[i]);
  }
  by_id_.erase(run.id);
  runs_.erase(it);
}

void Outbox::counted(uint64_t number) {
  if (Run* run = find(number)) run->counting = false;
}

// --- connection

void Outbox::connected(bool session_present, bool doubtful, uint8_t qos_max) {
  std::vector<uint64_t> gone;
  for (const auto& [number, run] : runs_) {
    if (run->abandoned && !session_present) {
      gone.push_back(number);
      continue;
    }
    uint64_t uncertain = 0;
    // If the session is the former one after all, the broker recognizes messages that are marked as repeated.
    if (!session_present || (doubtful && !run->abandoned))
      session_lost(*run, session_present ? State::again : State::waiting, uncertain);
    // A broker without QoS 2 also closes the connection at PUBREL.
    for (const auto& [index, reason] : run->refused)
      if (run->states[index] == State::releasing && !run->abandoned && ++run->lost_releases >= kLostReleasesMax)
        finish(*run, index);
    for (size_t i = 0; i < run->states.size(); ++i) {
      State& state = run->states[i];
      if (state == State::releasing) state = State::accepted;
      if (state != State::sent) continue;
      state = State::again;
      --in_flight_;
      // With QoS 2, the broker recognizes a message by its packet id.
      if (run->qos == 1 || qos_max == 1 || (run->filled && run->messages[i].qos_max == 1)) ++uncertain;
    }
    report_uncertain(*run, uncertain, events_);
  }
  for (const uint64_t number : gone) erase(number);
}

/// The packet ids mean nothing to the broker any more: all messages that it did not complete are published again.
void Outbox::session_lost(Run& run, State next, uint64_t& uncertain) {
  bool changed = false;
  for (State& state : run.states) {
    if (state == State::again) {
      state = next;
      if (run.qos == 2) ++uncertain;
    }
    if (state != State::sent && state != State::accepted && state != State::releasing) continue;
    changed = changed || state != State::sent;
    state = next;
    --in_flight_;
    ++uncertain;
  }
  if (!changed) return;
  // After a restart, the messages of the prefix would be released, but not published.
  run.accepted = run.accepted_saved = run.releasable = 0;
  run.in_record = run.sendable = false;
  move_prefix(run);
  changed_ = true;
}

/// A broker may deliver a message at its release, so the releases of a stream keep its order.
void Outbox::send_releases(const std::function<void(uint16_t)>& release) {
  std::set<StreamId> with_gap;
  for (const auto& [number, run] : runs_) {
    if (!run->abandoned && (run->qos == 1 || with_gap.contains(run->stream))) continue;
    for (size_t i = 0; i < run->releasable; ++i) {
      if (run->states[i] != State::accepted) continue;
      run->states[i] = State::releasing;
      release(static_cast<uint16_t>(run->id + i));
    }
    if (!run->abandoned && run->releasable < run->states.size()) with_gap.insert(run->stream);
  }
}

/// If the broker has accepted all messages in flight, and each waits for an earlier one, without which it is not
/// released: returns the number of their last run. Otherwise returns 0.
uint64_t Outbox::waits_for_earlier() const {
  std::set<StreamId> with_gap;
  uint64_t last = 0;
  for (const auto& [number, run] : runs_) {
    const size_t free = with_gap.contains(run->stream) && !run->abandoned ? 0 : run->accepted;
    for (size_t i = 0; i < run->states.size(); ++i) {
      const State state = run->states[i];
      if (state == State::sent || state == State::releasing || (state == State::accepted && i < free)) return 0;
      if (state == State::accepted) last = number;
    }
    if (run->qos == 2 && run->accepted < run->states.size()) with_gap.insert(run->stream);
  }
  return last;
}

void Outbox::send_messages(const Window& window, const Publish& publish) {
  for (const auto& [number, run] : runs_) {
    if (!run->filled || run->abandoned || run->done == run->states.size()) continue;
    if (run->counting || !run->sendable) return;  // later messages must not overtake these
    for (size_t i = run->accepted; i < run->states.size(); ++i) {
      const State state = run->states[i];
      if (state == State::waiting && run->messages[i].skipped)
        finish(*run, i);
      else if ((state == State::waiting || state == State::again) && !send_message(*run, i, window, publish))
        return;
    }
  }
}

/// Returns false if later messages must wait.
bool Outbox::send_message(Run& run, size_t index, const Window& window, const Publish& publish) {
  const auto id = static_cast<uint16_t>(run.id + index);
  const Message& message = run.messages[index];
  if (window.only != 0 && id != window.only && !message.skipped) return true;
  const uint8_t qos = std::min(run.qos, message.qos_max);
  const bool full = in_flight_ >= (window.unknown && (qos == 2 || last_qos_ == 2) ? 1 : window.messages);
  if (full && waits_for_earlier() < (window.only != 0 ? 1 : run.number)) return false;
  const bool again = run.states[index] == State::again;
  const Sent sent = message.skipped ? Sent::yes : publish(message, id, qos, again);
  if (sent == Sent::later) return false;
  ++in_flight_;
  run.states[index] = State::sent;
  run.repeated[index] = again;
  if (message.skipped) {
    received(id, {}, false);  // the broker may have it; with QoS 2 its packet id has to be released
  } else if (sent == Sent::too_large) {
    refuse(run, index, "packet_too_large", false);
  } else {
    last_qos_ = qos;
  }
  return true;
}

void Outbox::for_each_unsent(const std::function<void(uint16_t, const Message&)>& visit) const {
  for (const auto& [number, run] : runs_) {
    if (!run->filled || run->abandoned || run->done == run->states.size()) continue;
    if (run->counting || !run->sendable) return;
    for (size_t i = run->accepted; i < run->states.size(); ++i)
      if (run->states[i] <= State::again && !run->messages[i].skipped)
        visit(static_cast<uint16_t>(run->id + i), run->messages[i]);
  }
}

/// The broker has accepted this message. Earlier ones of its topic that still follow must not replace it as the
/// retained message.
void Outbox::overtake(const Run& run, size_t index) {
  if (!run.filled || !run.messages[index].retain || run.messages[index].skipped) return;
  for (const auto& [number, earlier] : runs_) {
    if (number > run.number) return;
    const size_t end = number == run.number ? index : earlier->messages.size();
    for (size_t i = earlier->accepted; i < end; ++i)
      if (earlier->messages[i].topic == run.messages[index].topic) earlier->messages[i].retain = false;
  }
}

// --- acknowledgements

/// Moves the acknowledged prefix, which the record contains.
void Outbox::move_prefix(Run& run) {
  const size_t before = run.accepted;
  while (run.accepted < run.states.size() && run.states[run.accepted] >= State::accepted) ++run.accepted;
  changed_ = changed_ || run.accepted > before;
}

void Outbox::finish(Run& run, size_t index) {
  State& state = run.states[index];
  if (state != State::waiting && state != State::again) --in_flight_;
  state = State::done;
  --messages_;
  if (!run.filled) --missing_;
  if (run.filled && !run.messages.empty()) {
    bytes_ -= size_of(run.messages[index]);
    run.messages[index] = {};
  }
  ++run.done;
  move_prefix(run);
  if (run.done < run.states.size()) return;
  if (run.abandoned) return erase(run.number);
  if (run.filled) events_.push_back({RunEvent::Kind::settled, run.number});
}

void Outbox::refuse(Run& run, size_t index, const std::string& reason, bool temporary) {
  if (temporary) {
    run.states[index] = State::waiting;
    --in_flight_;
    return;
  }
  report_refusal(run, index, reason);
  const std::string topic = run.messages[index].topic;
  const bool denied_again = run.repeated[index] && reason.starts_with("not_authorized");
  finish(run, index);
  if (!denied_again) return;
  // Some brokers disconnect after each denial, so each message that was in flight would cost a connection. The broker
  // may have got them while the topic was allowed: they count as uncertain, and their packet ids are released.
  for (const auto& [number, other] : runs_) {
    uint64_t uncertain = 0;
    for (size_t i = other->accepted; i < other->messages.size(); ++i) {
      if (other->states[i] != State::again || other->messages[i].skipped || other->messages[i].topic != topic) continue;
      report_refusal(*other, i, reason);
      uncertain += other->qos == 2;  // connected() has counted the others
    }
    report_uncertain(*other, uncertain, events_);
  }
}

/// A later process reports it again if the cursor of the source is still before the run.
void Outbox::report_refusal(Run& run, size_t index, const std::string& reason) {
  run.refused[index] = reason;
  run.messages[index].skipped = true;  // if the session is lost
  events_.push_back({RunEvent::Kind::refused, run.number, index, 0, reason});
}

void Outbox::acknowledged(uint16_t id, const std::string& refusal, bool temporary) {
  const auto place = find_id(id);
  if (!place || place->run->states[place->index] != State::sent) return;
  if (!refusal.empty()) return refuse(*place->run, place->index, refusal, temporary);
  overtake(*place->run, place->index);
  finish(*place->run, place->index);
}

void Outbox::received(uint16_t id, const std::string& refusal, bool temporary) {
  const auto place = find_id(id);
  if (!place || place->run->states[place->index] != State::sent) return;
  if (!refusal.empty()) return refuse(*place->run, place->index, refusal, temporary);
  overtake(*place->run, place->index);
  if (place->run->qos == 1) return finish(*place->run, place->index);
  place->run->states[place->index] = State::accepted;
  move_prefix(*place->run);
}

const Message* Outbox::unaccepted(uint16_t id) const {
  const auto place = find_id(id);
  if (!place || !place->run->filled || place->run->states[place->index] > State::sent) return nullptr;
  const Message& message = place->run->messages[place->index];
  return message.skipped ? nullptr : &message;
}

bool Outbox::awaits(uint16_t id) const {
  const auto place = find_id(id);
  const State state = place ? place->run->states[place->index] : State::done;
  return state == State::sent || state == State::releasing;
}

void Outbox::lower_qos(uint16_t id) {
  const std::optional<Slot> slot = find_id(id);
  if (!slot || slot->run->qos == 1 || std::exchange(slot->run->messages[slot->index].qos_max, uint8_t{1}) == 1) return;
  report_uncertain(*slot->run, 1, events_);
}

void Outbox::give_up(uint16_t id, const std::string& reason) {
  const auto [run, index] = find_id(id).value();
  if (run->states[index] != State::sent || std::min(run->qos, run->messages[index].qos_max) == 1)
    return refuse(*run, index, reason, false);
  // The broker may have it after all, so its packet id has to be released.
  report_refusal(*run, index, reason);
  run->states[index] = State::accepted;
  move_prefix(*run);
}

bool Outbox::repeated(uint16_t id) const {
  const auto place = find_id(id);
  return place && place->run->repeated[place->index];
}

void Outbox::completed(uint16_t id) {
  const auto place = find_id(id);
  if (place && place->run->states[place->index] == State::releasing) finish(*place->run, place->index);
}

}  // namespace ph::bridge
