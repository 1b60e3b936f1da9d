#include "core/tally/upstream_history.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "base/result.h"
#include "base/utf8.h"

namespace ph::tally {
namespace {

constexpr size_t kHistoriesMax = 256;  // then those of removed upstreams are deleted

std::string onward_entry(const UpstreamHistory& history) {
  std::string out;
  put_fixed(out, static_cast<uint32_t>(fnv1a(history.names.back())));
  return out;
}

/// Returns the history that an upstream with a new name continues; null if there is none.
UpstreamHistory* predecessor(const std::vector<UpstreamHistory*>& removed, const ConfiguredUpstream& upstream,
                             bool only_new) {
  for (UpstreamHistory* history : removed) {
    const auto shared = [&](const auto& c) { return std::ranges::count(upstream.addresses, c.address) > 0; };
    if (!history->configured && ((only_new && removed.size() == 1) || std::ranges::any_of(history->contacts, shared)))
      return history;
  }
  return nullptr;
}

}  // namespace

void UpstreamHistory::add_past(Receiver receiver, std::string address) {
  if (std::ranges::count(contacts, receiver, &Contact::receiver) == 0)
    contacts.push_back({{}, std::move(receiver), std::move(address)});
  if (std::cmp_less_equal(std::ranges::count(contacts, "", &Contact::address), kPastMax)) return;
  contacts.erase(std::ranges::find(contacts, "", &Contact::address));
  std::ranges::find(contacts, "", &Contact::address)->receiver = {{}, "an earlier node", Receiver::State::former};
}

void UpstreamHistory::retire(const Receiver& receiver, const std::string& address) {
  const bool twin = receiver.state == Receiver::State::twin;
  const bool stays = !twin && std::ranges::count(contacts, receiver, &Contact::receiver) > 0;
  if (stays || receiver.state == Receiver::State::unreached) return;
  ++untraced_periods;
  add_past({twin ? "" : receiver.node, receiver.name, Receiver::State::former}, address);
}

void UpstreamHistory::set_addresses(const std::vector<std::string>& addresses) {
  std::vector<Contact> removed;
  std::erase_if(contacts, [&](const Contact& c) {
    if (c.address.empty() || std::ranges::count(addresses, c.address) > 0) return false;
    removed.push_back(c);
    return true;
  });
  for (const Contact& contact : removed) retire(contact.receiver, contact.address);
  for (const std::string& address : addresses)
    if (std::ranges::count(contacts, address, &Contact::address) == 0)
      contacts.push_back({address, {{}, std::string(beginning(address, kNameMax)), Receiver::State::unreached}});
}

void UpstreamHistory::connected(const std::string& address, const Receiver& receiver) {
  std::erase_if(contacts, [&](const Contact& c) {
    const bool replaced = c.former_address == address && c.receiver.name == receiver.name;
    return c.address.empty() && (c.receiver.node == receiver.node || replaced);
  });
  const auto contact = std::ranges::find(contacts, address, &Contact::address);
  PH_ASSERT(contact != contacts.end(), "an upstream connects only to its addresses");
  const Receiver before = std::exchange(contact->receiver, receiver);
  if (before.node != receiver.node && before.name != receiver.name) retire(before, address);
  if (receiver.state == Receiver::State::older) note_older(receiver.name);
}

/// A relay is rolled back to a snapshot from before its first event. It then looks to itself like the successor of
/// another relay, which may have had fewer datacenters. But if it is the first receiver here, it is its own
/// predecessor.
void UpstreamHistory::note_onward(const std::string& node, ByteView list) {
  const auto is_configured = [](const Contact& c) { return !c.address.empty(); };
  if (std::ranges::count_if(contacts, is_configured) > 1) {
    onward_node = onward = former_onward = "";
    return;
  }
  if (list.empty() && onward_node.empty()) return;
  list = list.substr(0, kOnwardBytesMax);
  const bool is_first = contacts.size() == 1 && contacts.front().receiver.state == Receiver::State::unreached;
  if (std::exchange(onward_node, node) != node) former_onward = is_first ? list : onward;
  onward = list;
}

bool UpstreamHistory::is_listed(ByteView list) const {
  const std::string entry = onward_entry(*this);
  for (; list.size() >= entry.size(); list.remove_prefix(entry.size()))
    if (list.starts_with(entry)) return true;
  return false;
}

void UpstreamHistory::mark_twins(const std::map<std::string, uint64_t>& incarnations) {
  const auto incarnation = [&](const Contact& c) {
    return incarnations.contains(c.address) ? incarnations.at(c.address) : 0;
  };
  for (Contact& one : contacts) {
    Receiver::State& state = one.receiver.state;
    const auto is_twin = [&](const Contact& other) {
      return &other != &one && other.receiver.node == one.receiver.node &&
             (incarnation(one) == 0 || incarnation(other) != incarnation(one));
    };
    if (state == Receiver::State::current || state == Receiver::State::twin)
      state = std::ranges::any_of(contacts, is_twin) ? Receiver::State::twin : Receiver::State::current;
  }
}

void UpstreamHistory::note_older(const std::string& name) {
  uncounted = true;
  add_past({{}, name, Receiver::State::upgraded});
}

bool UpstreamHistory::has_older() const {
  return std::ranges::any_of(contacts, [](const Contact& c) { return c.receiver.state == Receiver::State::older; });
}

std::vector<Receiver> UpstreamHistory::receivers() const {
  std::vector<Receiver> out;
  for (const Contact& contact : contacts) out.push_back(contact.receiver);
  return out;
}

std::string list_onward(const std::vector<UpstreamHistory>& histories) {
  std::string out;
  for (const UpstreamHistory& history : histories)
    if (history.configured && history.added_ms == 0 && out.size() < kOnwardBytesMax) out += onward_entry(history);
  return out.size() > sizeof(uint32_t) ? out : "";
}

void configure(std::vector<UpstreamHistory>& histories, const std::vector<ConfiguredUpstream>& upstreams,
               const std::string& self) {
  uint64_t number = histories.empty() ? 0 : histories.back().number;
  if (histories.size() > kHistoriesMax) std::erase_if(histories, [](const auto& h) { return !h.configured; });
  histories.reserve(histories.size() + upstreams.size());  // keeps the pointers valid
  std::vector<UpstreamHistory*> removed;
  std::vector<ConfiguredUpstream> added = upstreams;
  for (UpstreamHistory& history : histories) {
    const auto kept = std::ranges::find(added, history.names.back(), &ConfiguredUpstream::name);
    if (std::exchange(history.configured, kept != added.end()) && kept == added.end()) removed.push_back(&history);
    if (kept == added.end()) continue;
    history.set_addresses(kept->addresses);
    added.erase(kept);
  }
  for (const ConfiguredUpstream& upstream : added) {
    for (UpstreamHistory& other : histories) std::erase(other.names, upstream.name);
    UpstreamHistory* history = predecessor(removed, upstream, added.size() == 1);
    if (!history) {
      history = &histories.emplace_back(UpstreamHistory{.number = ++number});
      if (upstream.used) history->note_older(self);
    }
    history->configured = true;
    history->names.push_back(upstream.name);
    history->set_addresses(upstream.addresses);
  }
}

}  // namespace ph::tally
