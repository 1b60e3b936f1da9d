#include "service/link/peers.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/mask.h"
#include "base/name.h"
#include "base/stored_records.h"
#include "codec/event/origin_name.h"
#include "codec/event/retained_state.h"
#include "codec/event/self_test.h"

namespace ph::relay {
namespace {

constexpr std::string_view kPeerPrefix = stored::prefix("peer");
constexpr uint8_t kPeerVersion = stored::version("peer");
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

std::map<std::string, std::string_view> fixed_names_of(const std::vector<PeerRule>& rules) {
  std::map<std::string, std::string_view> out;
  for (const PeerRule& rule : rules)
    if (!rule.node_id.empty()) out.emplace(rule.node_id, rule.name);
  return out;
}

bool has_topics(const PeerRule& rule) {
  return !rule.topics.empty();
}

bool is_restricted(const PeerRule& rule) {
  return has_topics(rule) || !rule.categories.empty();
}

/// A missing table restricts nothing here.
bool grants_category(const PeerRules& rules, const PeerRule* rule, std::string_view category) {
  return !rule || rule->categories.empty() || rules.in_categories(*rule, category);
}

using RefusedNames = std::map<std::string, Instant>;

void note_refused(RefusedNames& names, const std::string& name, Instant now) {
  std::erase_if(names, [&](const auto& refused) { return now - refused.second > Peers::kWithoutRoleFor; });
  if (names.size() < Peers::kWithoutRoleMax || names.contains(name)) names[name] = now;
}

std::vector<std::string> recently_refused(const RefusedNames& names, Instant now) {
  std::vector<std::string> out;
  for (const auto& [name, refused] : names)
    if (now - refused <= Peers::kWithoutRoleFor) out.push_back(name);
  return out;
}

bool grants_filter(const PeerRules& rules, const PeerRule* rule, std::string_view name, std::string_view topic) {
  return !rule || !has_topics(*rule) || rules.in_topics(*rule, name, topic);
}

}  // namespace

Peers::Peers(std::vector<PeerRule> rules, port::Loop& loop, port::KeyedStore& store, commit::Committer& committer,
             const RequestDesk* desk, Statements* statements)
    : rules_(std::move(rules)),
      restricts_(std::ranges::any_of(rules_.all(), is_restricted)),
      loop_(loop),
      store_(store),
      committer_(committer),
      desk_(desk),
      statements_(statements),
      fixed_names_(fixed_names_of(rules_.all())) {}

Peers::~Peers() {
  if (statements_) statements_->set_admits(nullptr);
}

/// A certificate may sign for the node ids with which it could open a link here.
void Peers::review_statements() {
  if (!statements_) return;
  statements_->set_admits([this](const NodeId& origin, const port::Signatures::Signer& signer) {
    const std::string_view assigned = assigned_name(origin);
    return signer.role != port::CertificateRole::client &&
           (signer.role != port::CertificateRole::none || named(signer.name)) &&
           (assigned.empty() || assigned == signer.name);
  });
}

Result<> Peers::load() {
  Result<> outcome;
  PH_TRY(store_.scan(kPeerPrefix, [&](ByteView key, ByteView value) {
    Reader in(value);
    const auto version = in.fixed<uint8_t>();
    if (in.ok() && version > kPeerVersion) {
      outcome = stored::refuse_newer("peer", "relay.peers_newer", "version " + std::to_string(version));
      return false;
    }
    std::string name(in.sized());
    const auto seen = static_cast<int64_t>(in.varint());
    const auto node = NodeId::from_bytes(key.substr(kPeerPrefix.size()));
    if (!in.ok() || !node) {
      stored::skipping("peer", key);
      log_error("peer_record_damaged", {{"key", to_hex(key)}});
      return true;
    }
    const PeerRule* rule = rule_of(name);
    owners_[*node] = {std::move(name), seen, rule};
    return true;
  }));
  review_statements();
  return outcome;
}

void Peers::configure(std::vector<PeerRule> rules) {
  rules_ = PeerRules(std::move(rules));
  fixed_names_ = fixed_names_of(rules_.all());
  restricts_ = std::ranges::any_of(rules_.all(), is_restricted);
  ++revision_;
  for (auto& [node, owner] : owners_) owner.rule = rule_of(owner.name);
  std::erase_if(without_role_, [this](const auto& refused) { return named(refused.first); });
  without_table_.clear();  // a stream that is still held brings its name back
  revoked_.clear();
  review_statements();
}

bool Peers::named(std::string_view name) const {
  return std::ranges::any_of(rules_.all(),
                             [&](const PeerRule& r) { return names_some(r.name) && mask_matches(r.name, name); });
}

std::vector<std::string> Peers::without_role() const {
  return recently_refused(without_role_, loop_.now());
}

void Peers::note_denial(const NodeId& sender, const event::Block& block) {
  if (const Statements::Held* const revoked = revocation_of(sender, block))
    note_refused(revoked_, revoked->signer.name + " with the node id " + revoked->origin.hex(), loop_.now());
  else if (const std::string_view name = parties_of(sender, block).unlisted(); restricts_ && !name.empty())
    note_refused(without_table_, std::string(name), loop_.now());
}

std::vector<std::string> Peers::without_table() const {
  return recently_refused(without_table_, loop_.now());
}

std::vector<std::string> Peers::revoked_origins() const {
  return any_revoked() ? recently_refused(revoked_, loop_.now()) : std::vector<std::string>();
}

std::string Peers::refusal(const port::Peer& peer) {
  const std::string& name = peer.certificate_name;
  if (name.empty()) return "a link needs a certificate with a common name";
  if (peer.certificate_role == port::CertificateRole::client) return "certificate '" + name + "' has the role client";
  if (peer.certificate_role == port::CertificateRole::edge && desk_ && desk_->revoked(peer.certificate_key))
    return "the key of gateway '" + name + "' is revoked";
  if (peer.certificate_role == port::CertificateRole::none && !named(name)) {
    note_refused(without_role_, name, loop_.now());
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
  const std::string owned_by(name_of(node));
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

std::string_view Peers::name_of(const NodeId& node) const {
  const std::string_view assigned = assigned_name(node);
  return assigned.empty() && statements_ ? statements_->name_of(node) : assigned;
}

std::string_view Peers::assigned_name(const NodeId& node) const {
  const auto fixed = fixed_names_.empty() ? fixed_names_.end() : fixed_names_.find(node.hex());
  return fixed == fixed_names_.end() ? owner(node) : fixed->second;
}

bool Peers::may_command(std::string_view name, std::string_view topic) const {
  const PeerRule* const rule = is_name(name) ? rule_of(name) : nullptr;
  return rule && rules_.in_send_commands(*rule, name, topic);
}

bool Peers::commands_others(std::string_view name, std::string_view topic) const {
  // The messages of a gateway that has not proven its name behind a relay have that relay's name, or none. Its mirrored
  // topics would pass for those of another gateway.
  const PeerRule* const own = rule_of(name);
  if (name.empty() || (own && !own->relay_commands.empty())) return false;
  return rules_.in_commands_of_others(name, topic);
}

std::string_view Peers::certified_name(const NodeId& sender, const event::Block& block) const {
  const NodeId& origin = block.id.origin;
  if (sender == origin) return owner(sender);
  if (!trusts(sender, origin)) {
    const Statements::Proof proof = proof_of(sender, block);
    return proof.name.empty() || proof.revoked ? owner(sender) : proof.name;
  }
  // The relay's word comes first: there, a gateway can take the node id of another one that only connects here.
  const auto covers = [&](const std::string& mask) {
    return mask_matches(mask, block.node_name) || mask == origin.hex();
  };
  if (!block.node_name.empty() && std::ranges::any_of(owners_.at(sender).rule->relays, covers) &&
      event::fits_origin_mark(block, block.node_name))
    return block.node_name;
  const std::string_view known = name_of(origin);
  return !known.empty() && event::fits_origin_mark(block, known) ? known : std::string_view();
}

/// The mere word of a relay about an origin proves nothing, so such events are stored under the relay's name.
/// But it gains no more by it than the rights of a listed node, and the honest ones keep working without a table.
Peers::Parties Peers::parties_of(const NodeId& sender, const event::Block& block) const {
  const auto found = owners_.find(sender);
  if (found == owners_.end()) return {};
  const Owner& from = found->second;
  Parties out{from.name, from.name, from.rule, from.rule};
  if (sender == block.id.origin || from.edge) return out;
  if (may_relay(sender, block))
    out.origin = certified_name(sender, block);
  else if (!block.node_name.empty() && event::fits_origin_mark(block, block.node_name))
    out.origin = block.node_name;
  out.of_origin = out.origin.empty() ? nullptr : rule_of(out.origin);
  return out;
}

/// The `categories` or `topics` of a relay are the written limit for the unlisted nodes behind it.
std::string_view Peers::Parties::unlisted() const {
  return of_origin || (of_sender && is_restricted(*of_sender)) ? std::string_view() : origin;
}

bool Peers::origin_decides(const NodeId& sender, const event::Block& block) const {
  if (!restricts()) return false;
  const PeerRule* const rule = parties_of(sender, block).of_sender;
  if (rule && is_restricted(*rule) && !any_revoked()) return false;
  return sender != block.id.origin || (rule && !rule->relays.empty()) ||
         (statements_ && statements_->is_carrier(owner(sender)));
}

bool Peers::may_send(const NodeId& sender, const event::Block& block) const {
  // The report of a gap has no content, and a reject would hide the loss from the audit.
  const bool report = block.gap && !event::is_self_test(block) && !event::is_retained_state(block);
  if (!report && revocation_of(sender, block)) return false;
  if (!restricts_ || report) return may_send(sender, block.category);
  const Parties parties = parties_of(sender, block);
  if (!parties.unlisted().empty()) return block.kind == event::BlockKind::message && !block.gap;
  return grants_category(rules_, parties.of_sender, block.category) &&
         grants_category(rules_, parties.of_origin, block.category);
}

bool Peers::may_publish(const NodeId& sender, const event::Block& block, std::string_view topic) const {
  if (!restricts_) return true;
  const Parties parties = parties_of(sender, block);
  if (parties.origin.empty() || trusts(sender, block.id.origin))
    return grants_topic(parties.sender, parties.origin, topic);
  // {node} in the table of an untrusted relay is that relay, and also an origin that has proven its name.
  const bool of_sender = grants_filter(rules_, parties.of_sender, parties.sender, topic) ||
                         (may_relay(sender, block) && grants_filter(rules_, parties.of_sender, parties.origin, topic));
  return parties.unlisted().empty() && of_sender && grants_filter(rules_, parties.of_origin, parties.origin, topic);
}

bool Peers::grants_topic(std::string_view sender, std::string_view origin, std::string_view topic) const {
  if (!restricts_) return true;
  const Parties parties{sender, origin, rule_of(sender), origin.empty() ? nullptr : rule_of(origin)};
  // A gateway must not escape its grant by hiding its name. Only the relay's grant can admit such a message.
  if (origin.empty() && rules_.any_has_topics() && !(parties.of_sender && has_topics(*parties.of_sender))) return false;
  return parties.unlisted().empty() && grants_filter(rules_, parties.of_sender, origin, topic) &&
         grants_filter(rules_, parties.of_origin, origin, topic);
}

Statements::Proof Peers::proof_of(const NodeId& sender, const NodeId& origin) const {
  const auto from = statements_ && sender != origin ? owners_.find(sender) : owners_.end();
  if (from == owners_.end() || from->second.edge) return {};
  return statements_->proof(from->second.name, origin);
}

/// A stolen gateway can sign for the id of a node that this one does not know yet. The events of that node must neither
/// get its name nor share its revocation, so the first relay has to have seen the same name.
Statements::Proof Peers::proof_of(const NodeId& sender, const event::Block& block) const {
  const Statements::Proof proof = proof_of(sender, block.id.origin);
  return !proof.name.empty() && event::fits_origin_mark(block, proof.name) ? proof : Statements::Proof();
}

const Statements::Held* Peers::revocation_of(const NodeId& sender, const event::Block& block) const {
  return any_revoked() ? proof_of(sender, block).revoked : nullptr;
}

bool Peers::may_relay(const NodeId& sender, const event::Block& block) const {
  if (trusts(sender, block.id.origin)) return true;
  const Statements::Proof proof = proof_of(sender, block);
  return !proof.name.empty() && !proof.revoked;
}

port::TallySink::Permit Peers::may_speak_for(const NodeId& sender, const NodeId& origin, std::string_view name) const {
  using Permit = port::TallySink::Permit;
  const Statements::Proof proof = proof_of(sender, origin);
  if (!proof.name.empty() && proof.name.substr(0, link::Report::kNameMax) == name)
    return proof.revoked ? Permit::denied : Permit::granted;
  return trusts(sender, origin) ? Permit::granted : Permit::unproven;
}

bool Peers::trusts(const NodeId& sender, const NodeId& origin) const {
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

std::string Peers::test_category(const NodeId& sender, const event::Block& test) const {
  const Parties parties = parties_of(sender, test);
  std::string route = test.category;
  const size_t word = route.find(event::kSelfTest);
  if (word == route.npos || revocation_of(sender, test)) return {};
  route.replace(word, event::kSelfTest.size(), "*");
  for (const PeerRule* const rule : {parties.of_origin, parties.of_sender})
    for (std::string allowed : rule ? rule->categories : std::vector<std::string>()) {
      for (size_t star = allowed.find('*'); star != allowed.npos; star = allowed.find('*'))
        allowed.replace(star, 1, event::kSelfTest);
      if (mask_matches(route, allowed) && event::category_fault(allowed).empty() &&
          grants_category(rules_, parties.of_origin, allowed) && grants_category(rules_, parties.of_sender, allowed))
        return allowed;
    }
  return {};
}

bool Peers::may_send(const NodeId& sender, std::string_view category) const {
  const auto it = owners_.find(sender);
  return it == owners_.end() || grants_category(rules_, it->second.rule, category);
}

}  // namespace ph::relay
