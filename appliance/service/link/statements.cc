#include "service/link/statements.h"

#include <algorithm>
#include <ranges>

#include "base/coding.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/printable.h"
#include "base/stored_records.h"
#include "codec/link/statement.h"

namespace ph::relay {
namespace {

using HeldStatement = Statements::Held;

constexpr std::string_view kStatementPrefix = stored::prefix("statement");
constexpr uint8_t kStatementVersion = stored::version("statement");
constexpr Duration kStatementReviewEvery = 1min;
constexpr size_t kStatementRefusalsLogged = 10;  // of one sender

std::string statement_key(const HeldStatement& held) {
  return std::string(kStatementPrefix).append(held.origin.bytes()).append(held.carrier);
}

std::string encode_held(const HeldStatement& held) {
  std::string out(1, static_cast<char>(kStatementVersion));
  put_sized(out, held.signer.name);
  out.push_back(static_cast<char>(held.signer.role));
  put_sized(out, held.signer.path);
  put_sized(out, held.body);
  return out;
}

HeldStatement held_of(link::Statement statement, ByteView body, port::Signatures::Signer signer) {
  return {.origin = statement.origin,
          .carrier = std::move(statement.carrier),
          .signer = std::move(signer),
          .made = statement.made,
          .body = std::string(body),
          .hash = fnv1a(body)};
}

std::optional<HeldStatement> decode_held(ByteView value) {
  Reader in(value);
  const auto version = in.fixed<uint8_t>();
  port::Signatures::Signer signer;
  signer.name = in.sized();
  signer.role = static_cast<port::CertificateRole>(in.fixed<uint8_t>());
  signer.path = in.sized();
  const ByteView body = in.sized();
  auto statement = link::decode_statement(body);
  if (!in.ok() || version != kStatementVersion || !statement || signer.role > port::CertificateRole::edge)
    return std::nullopt;
  return held_of(std::move(*statement), body, std::move(signer));
}

/// Returns the statements under one name of an index.
template <class Index>
auto listed_under(const Index& index, std::string_view name) {
  static const typename Index::mapped_type kNone;
  const auto found = index.find(name);
  return std::views::values(found == index.end() ? kNone : found->second);
}

/// Returns true if `a` gives way before `b`.
bool yields_first(const HeldStatement* a, const HeldStatement* b) {
  return std::pair(a->standing, a->made) < std::pair(b->standing, b->made);
}

}  // namespace

Statements::Statements(Parts parts)
    : parts_(std::move(parts)), trust_changes_(parts_.desk.revocation_changes), timer_(parts_.loop.make_timer()) {}

Result<> Statements::load() {
  PH_TRY(parts_.store.scan(kStatementPrefix, [this](ByteView key, ByteView value) {
    if (auto held = decode_held(value); held && statement_key(*held) == key)
      insert(std::move(*held));
    else
      stored::skipping("statement", key);
    return true;
  }));
  review();
  return {};
}

StatementStats Statements::stats() const {
  StatementStats out = stats_;
  out.statements = held_.size();
  return out;
}

// --- standing

Statements::Standing Statements::judge(const Held& held) const {
  if (admits_ && !admits_(held.origin, held.signer)) return Standing::untrusted;
  const Standing standing = parts_.signatures->standing(held.signer.path);
  // A statement from the future counts: the clock of this node may be late, and only the origin can date it.
  const bool over = static_cast<int64_t>(held.made) + kLife.count() < to_unix_ms(parts_.loop.wall_now()) / 1000;
  return standing == Standing::valid && over ? Standing::expired : standing;
}

void Statements::review() {
  revoked_ = 0;
  for (Held& held : std::views::values(held_)) {
    held.standing = judge(held);
    revoked_ += held.standing == Standing::revoked ? 1 : 0;
  }
  carriers_.clear();
  if (!held_.empty()) timer_->start(kStatementReviewEvery, [this] { review(); });
}

void Statements::follow_trust() {
  if (trust_changes_ != parts_.desk.revocation_changes) set_admits(admits_);
}

void Statements::set_admits(Admits admits) {
  admits_ = std::move(admits);
  trust_changes_ = parts_.desk.revocation_changes;
  refused_.clear();
  refused_count_ = 0;
  review();
}

bool Statements::any_revoked() {
  follow_trust();
  return revoked_ > 0;
}

// --- new statements

bool Statements::take(const std::string& sender, ByteView body, const Trusted& trusted) {
  follow_trust();
  const uint64_t hash = fnv1a(body);
  const auto earlier = refused_.find(sender);
  const size_t refusals = earlier == refused_.end() ? 0 : earlier->second.size();
  if (refusals > 0 && earlier->second.contains(hash)) return false;
  const std::string reason = refusal(sender, body, trusted);
  if (reason.empty()) return true;
  ++stats_.statements_refused;
  if (refusals >= kRefusedMax || refused_count_ >= 2 * kRefusedMax) return false;
  refused_[sender].insert(hash);
  ++refused_count_;
  if (refusals < kStatementRefusalsLogged)
    log_warn("statement_refused", {{"peer", sender}, {"origin", to_hex(body.substr(0, 16))}, {"reason", reason}});
  return false;
}

/// Returns an empty text if the statement is stored, or if this node has no need of it.
std::string Statements::refusal(const std::string& sender, ByteView body, const Trusted& trusted) {
  std::optional<link::Statement> statement = link::decode_statement(body);
  if (!statement) return "it is malformed";
  if (statement->origin == parts_.self) return {};
  const auto found = held_.find({statement->origin, statement->carrier});
  const Held* const before = found == held_.end() ? nullptr : &found->second;
  if (before && before->standing != Standing::untrusted &&
      statement->made < before->made + static_cast<uint64_t>(kNewerBy.count()) &&
      statement->certificates == link::decode_statement(before->body)->certificates)
    return {};
  ++stats_.statements_checked;
  auto signer = parts_.signatures->verify(statement->certificates, link::signed_text(*statement), statement->signature);
  if (!signer) return signer.error().to_string();
  if (signer->name == parts_.name) return {};
  Held fresh = held_of(std::move(*statement), body, std::move(*signer));
  fresh.standing = judge(fresh);
  if (fresh.standing == Standing::untrusted || fresh.signer.name.empty())
    return "certificate '" + printable(fresh.signer.name) + "' could not open a link here with this node id";
  // The two nodes that a statement names know which one is current. Others can only improve it, so that two versions
  // cannot chase each other round a circle of relays.
  const bool first_hand = sender == fresh.carrier || sender == fresh.signer.name;
  if (before && before->signer.name == fresh.signer.name && !first_hand && !yields_first(before, &fresh)) return {};
  return store(std::move(fresh), trusted);
}

std::string Statements::store(Held fresh, const Trusted& trusted) {
  if (const std::string_view owner = name_of(fresh.origin);
      !owner.empty() && owner != fresh.signer.name && !trusted(fresh.origin))
    return "the node id belongs to certificate '" + printable(owner) + "', not to '" + printable(fresh.signer.name) +
           "'. If the node was renamed, add a table [[receiver.peer]] with its name and `node_id`";
  port::WriteBatch entries;
  for (const Held* other : of_origin(fresh.origin))
    if (other->carrier == fresh.carrier || other->signer.name != fresh.signer.name) erase(*other, entries);
  const bool fits = make_room(fresh, entries);
  if (fits) {
    const Held& held = insert(std::move(fresh));
    entries.put(statement_key(held), encode_held(held));
  }
  if (!entries.empty()) parts_.committer.request_alone(std::move(entries), [] {}, commit::Sync::later);
  if (!fits) return "this node has no room for further statements";
  if (!timer_->pending()) timer_->start(kStatementReviewEvery, [this] { review(); });
  for (const auto& watcher : std::views::values(watchers)) watcher();
  return {};
}

bool Statements::make_room(const Held& fresh, port::WriteBatch& entries) {
  if (const auto of_name = listed_under(by_name_, fresh.signer.name); of_name.size() >= kOfNameMax) {
    const Held* const victim = std::ranges::min(of_name, yields_first);
    if (victim->standing > fresh.standing) return false;
    erase(*victim, entries);
    ++stats_.statements_displaced;
  }
  while (bytes_ + fresh.body.size() > parts_.bytes_max) {
    if (held_.empty()) return false;
    const Held* const victim = std::ranges::min(std::views::values(by_serial_), yields_first);
    if (victim->standing == Standing::valid || victim->standing > fresh.standing) return false;
    erase(*victim, entries);
    ++stats_.statements_displaced;
  }
  return true;
}

const Statements::Held& Statements::insert(Held held) {
  held.serial = ++serial_;
  std::pair key(held.origin, held.carrier);
  const auto [at, is_new] = held_.emplace(std::move(key), std::move(held));
  PH_ASSERT(is_new, "an origin has one statement for each relay");
  const Held& out = at->second;
  by_serial_[out.serial] = by_name_[out.signer.name][out.serial] = by_carrier_[out.carrier][out.serial] = &out;
  bytes_ += out.body.size();
  revoked_ += out.standing == Standing::revoked ? 1 : 0;
  carriers_.clear();
  return out;
}

void Statements::erase(const Held& held, port::WriteBatch& entries) {
  const auto unlist = [&held](Index& index, const std::string& name) {
    const auto list = index.find(name);
    list->second.erase(held.serial);
    if (list->second.empty()) index.erase(list);
  };
  entries.remove(statement_key(held));
  unlist(by_name_, held.signer.name);
  unlist(by_carrier_, held.carrier);
  by_serial_.erase(held.serial);
  bytes_ -= held.body.size();
  revoked_ -= held.standing == Standing::revoked ? 1 : 0;
  carriers_.clear();
  held_.erase(std::pair(held.origin, held.carrier));
}

// --- questions

std::vector<const Statements::Held*> Statements::of_origin(const NodeId& origin) const {
  std::vector<const Held*> out;
  for (auto it = held_.lower_bound({origin, {}}); it != held_.end() && it->first.first == origin; ++it)
    out.push_back(&it->second);
  return out;
}

std::string_view Statements::name_of(const NodeId& origin) const {
  for (auto it = held_.lower_bound({origin, {}}); it != held_.end() && it->first.first == origin; ++it)
    if (it->second.standing != Standing::untrusted) return it->second.signer.name;
  return {};
}

/// Follows valid statements first, so that a revoked one counts only where there is no other way. An enrolled gateway
/// relays nothing, whatever name its certificate has.
Statements::Carriers Statements::carriers_of(const NodeId& origin) const {
  Carriers out;
  std::vector<std::string_view> order;
  for (const Standing least : {Standing::valid, Standing::revoked}) {
    const auto follow = [&](const Held* held, const Held* revoked) {
      if (held->standing < least || out.size() == kCarriersMax) return;
      if (!revoked && held->standing == Standing::revoked) revoked = held;
      if (out.emplace(held->carrier, revoked).second) order.push_back(held->carrier);
    };
    for (const Held* held : of_origin(origin)) follow(held, nullptr);
    for (size_t i = 0; i < order.size(); ++i)  // NOLINT(modernize-loop-convert): follow() appends
      for (const Held* held : listed_under(by_name_, order[i]))
        if (held->signer.role != port::CertificateRole::edge) follow(held, out.at(order[i]));
  }
  return out;
}

Statements::Proof Statements::proof(std::string_view carrier, const NodeId& origin) {
  follow_trust();
  const std::string_view name = name_of(origin);
  if (name.empty()) return {};
  const auto [cached, is_new] = carriers_.try_emplace(origin);
  if (is_new) cached->second = carriers_of(origin);
  if (const auto found = cached->second.find(carrier); found != cached->second.end()) return {name, found->second};
  if (revoked_ == 0) return {};
  // A relay that passes on no statements must be no way round a revocation.
  const Held* const best = std::ranges::max(of_origin(origin), yields_first);
  return best->standing == Standing::revoked ? Proof{name, best} : Proof{};
}

std::string Statements::known_of(const std::string& sender) {
  follow_trust();
  std::string out;
  const auto add = [&out](uint64_t hash) {
    if (out.size() < kKnownMax * sizeof hash) put_fixed<uint64_t>(out, hash);
  };
  for (const Held* held : listed_under(by_name_, sender))
    if (held->standing != Standing::untrusted) add(held->hash);
  std::set<std::string_view> seen{sender};
  for (std::vector<std::string_view> open{sender}; !open.empty();) {
    const std::string_view carrier = open.back();
    open.pop_back();
    for (const Held* held : listed_under(by_carrier_, carrier)) {
      if (held->standing != Standing::untrusted) add(held->hash);
      if (is_carrier(held->signer.name) && seen.insert(held->signer.name).second) open.push_back(held->signer.name);
    }
  }
  if (const auto refused = refused_.find(sender); refused != refused_.end())
    std::ranges::for_each(refused->second, add);
  return out;
}

const Statements::Held* Statements::after(uint64_t serial) const {
  const auto next = by_serial_.upper_bound(serial);
  return next == by_serial_.end() ? nullptr : next->second;
}

std::vector<const Statements::Held*> Statements::chain_of(const NodeId& origin) const {
  std::vector<const Held*> out;
  for (const auto& [carrier, revoked] : carriers_of(origin))
    std::ranges::copy(listed_under(by_name_, carrier), std::back_inserter(out));
  std::ranges::copy(of_origin(origin), std::back_inserter(out));
  return out;
}

}  // namespace ph::relay
