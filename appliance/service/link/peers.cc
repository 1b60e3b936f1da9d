#include "service/link/peers.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/mask.h"
#include "codec/event/self_test.h"

namespace ph::relay {
namespace {

constexpr std::string_view kPeerPrefix = "p/";
constexpr uint8_t kPeerVersion = 1;
constexpr int64_t kOwnerSeenEvery = 24 * 60 * 60;  // seconds between two updates of a record

std::string peer_key(const NodeId& node) {
  return std::string(kPeerPrefix).append(node.bytes());
}

std::string encode_owner(const std::string& name, int64_t seen) {
  std::string out(1, static_cast<char>(kPeerVersion));
  put_sized(out, name);
  put_varint(out, static_cast<uint64_t>(seen));
  return out;
}

/// Returns whether the mask contains more than wildcards, so that it names some certificates and not all.
bool names_some(std::string_view mask) {
  return mask.find_first_not_of('*') != std::string_view::npos;
}

}  // namespace

Peers::Peers(std::vector<PeerRule> rules, port::Loop& loop, port::KeyedStore& store, commit::Committer& committer,
             const RequestDesk* desk)
    : rules_(std::move(rules)), loop_(loop), store_(store), committer_(committer), desk_(desk) {}

Result<> Peers::load() {
  Result<> outcome;
  PH_TRY(store_.scan(kPeerPrefix, [&](ByteView key, ByteView value) {
    Reader in(value);
    const auto version = in.fixed<uint8_t>();
    if (in.ok() && version > kPeerVersion) {
      outcome = fail("relay.peers_newer", "version " + std::to_string(version));
      return false;
    }
    std::string name(in.sized());
    const auto seen = static_cast<int64_t>(in.varint());
    const auto node = NodeId::from_bytes(key.substr(kPeerPrefix.size()));
    if (!in.ok() || !node) {
      log_error("peer_record_damaged", {{"key", to_hex(key)}});
      return true;
    }
    const PeerRule* rule = rule_of(name);
    owners_[*node] = {std::move(name), seen, rule};
    return true;
  }));
  return outcome;
}

void Peers::configure(std::vector<PeerRule> rules) {
  rules_ = std::move(rules);
  ++revision_;
  for (auto& [node, owner] : owners_) owner.rule = rule_of(owner.name);
  std::erase_if(without_role_, [this](const auto& refused) { return named(refused.first); });
}

bool Peers::named(std::string_view name) const {
  return std::ranges::any_of(rules_,
                             [&](const PeerRule& r) { return names_some(r.name) && mask_matches(r.name, name); });
}

void Peers::note_without_role(const std::string& name) {
  const Instant now = loop_.now();
  std::erase_if(without_role_, [&](const auto& refused) { return now - refused.second > kWithoutRoleFor; });
  if (without_role_.size() < kWithoutRoleMax || without_role_.contains(name)) without_role_[name] = now;
}

std::vector<std::string> Peers::without_role() const {
  std::vector<std::string> out;
  for (const auto& [name, refused] : without_role_)
    if (loop_.now() - refused <= kWithoutRoleFor) out.push_back(name);
  return out;
}

const PeerRule* Peers::rule_of(std::string_view name) const {
  const auto found = std::ranges::find_if(rules_, [&](const PeerRule& r) { return mask_matches(r.name, name); });
  return found == rules_.end() ? nullptr : &*found;
}

std::string Peers::refusal(const port::Peer& peer) {
  const std::string& name = peer.certificate_name;
  if (name.empty()) return "a link needs a certificate with a common name";
  if (peer.certificate_role == port::CertificateRole::client) return "certificate '" + name + "' has the role client";
  if (peer.certificate_role == port::CertificateRole::edge && desk_ && desk_->revoked(peer.certificate_key))
    return "the key of gateway '" + name + "' is revoked";
  if (peer.certificate_role == port::CertificateRole::none && !named(name)) {
    note_without_role(name);
    return "certificate '" + name + "' has no role: issue a new one with `posthouse pki issue DIR " + name +
           " --role node`, or add a table [[receiver.peer]] with name = \"" + name +
           "\" to the receiver's configuration";
  }
  if (desk_ && !peer.certificate_key.empty()) desk_->seen(name, peer.certificate_key);
  without_role_.erase(name);
  return {};
}

std::string Peers::refusal(const NodeId& node, const port::Peer& peer) {
  if (std::string reason = refusal(peer); !reason.empty()) return reason;
  const std::string& name = peer.certificate_name;
  const auto fixed = std::ranges::find(rules_, node.hex(), &PeerRule::node_id);
  const std::string owned_by(fixed != rules_.end() ? std::string_view(fixed->name) : owner(node));
  if (!owned_by.empty() && owned_by != name)
    return "node id " + node.hex() + " belongs to certificate '" + owned_by + "', not to '" + name +
           "'. If the node was renamed, add a table [[receiver.peer]] with name = \"" + name + "\" and node_id = \"" +
           node.hex() + "\" to the receiver's configuration. If its data_dir is a copy, remove the copy";
  own(node, name);
  owners_[node].edge = peer.certificate_role == port::CertificateRole::edge;
  return {};
}

/// Notes the owner. The record becomes durable no later than the first event of the peer, because groups are committed
/// in order.
void Peers::own(const NodeId& node, const std::string& name) {
  const int64_t now = to_unix_ms(loop_.wall_now()) / 1000;
  Owner& record = owners_[node];
  if (record.name == name && now - record.seen < kOwnerSeenEvery) return;
  port::WriteBatch entries;
  if (record.name != name) {
    if (!record.name.empty()) log_warn("node_id_moved", {{"node_id", node.hex()}, {"from", record.name}, {"to", name}});
    record = {name, now, rule_of(name)};
    remove_oldest(node, name, entries);
  }
  record.seen = now;
  entries.put(peer_key(node), encode_owner(name, now));
  committer_.request_alone(std::move(entries), [] {});
}

/// Removes the id other than `kept` that `name` used longest ago, if it owns too many. This affects no other name.
void Peers::remove_oldest(const NodeId& kept, const std::string& name, port::WriteBatch& entries) {
  size_t count = 0;
  auto oldest = owners_.end();
  for (auto it = owners_.begin(); it != owners_.end(); ++it) {
    if (it->second.name != name) continue;
    ++count;
    if (it->first == kept) continue;
    if (oldest == owners_.end() || it->second.seen < oldest->second.seen) oldest = it;
  }
  if (count <= kIdsPerName) return;
  entries.remove(peer_key(oldest->first));
  owners_.erase(oldest);
}

std::string_view Peers::owner(const NodeId& node) const {
  const auto it = owners_.find(node);
  return it == owners_.end() ? std::string_view() : std::string_view(it->second.name);
}

bool Peers::may_relay(const NodeId& sender, const NodeId& origin) const {
  if (sender == origin) return true;
  const auto it = owners_.find(sender);
  if (it == owners_.end() || !it->second.rule || it->second.edge) return false;
  const std::string_view name = owner(origin);
  return std::ranges::any_of(it->second.rule->relays, [&](const std::string& mask) {
    return mask == "*" || (!name.empty() && mask_matches(mask, name)) || (mask.size() == 32 && mask == origin.hex());
  });
}

bool Peers::may_ask_for(const port::Peer& peer, std::string_view origin) const {
  const PeerRule* const rule = rule_of(peer.certificate_name);
  return rule && peer.certificate_role != port::CertificateRole::edge &&
         std::ranges::any_of(rule->relays, [&](const std::string& mask) { return mask_matches(mask, origin); });
}

std::string Peers::test_category(const NodeId& sender, std::string category) const {
  const auto it = owners_.find(sender);
  const size_t word = category.find(event::kSelfTest);
  if (it == owners_.end() || !it->second.rule || word == category.npos) return {};
  category.replace(word, event::kSelfTest.size(), "*");
  for (std::string allowed : it->second.rule->categories) {
    for (size_t star = allowed.find('*'); star != allowed.npos; star = allowed.find('*'))
      allowed.replace(star, 1, event::kSelfTest);
    if (mask_matches(category, allowed) && event::category_fault(allowed).empty()) return allowed;
  }
  return {};
}

bool Peers::may_send(const NodeId& sender, std::string_view category) const {
  const auto it = owners_.find(sender);
  if (it == owners_.end() || !it->second.rule || it->second.rule->categories.empty()) return true;
  return std::ranges::any_of(it->second.rule->categories,
                             [&](const std::string& mask) { return mask_matches(mask, category); });
}

}  // namespace ph::relay
