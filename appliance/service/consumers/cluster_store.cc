#include "service/consumers/cluster_store.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "base/json_text.h"
#include "base/saved_text.h"
#include "service/consumers/cluster_position.h"
#include "service/consumers/local_store.h"

namespace ph::consumers {
namespace {

constexpr const char* kEventsService = "events";
constexpr Duration kDiskTimeout = 20s;
constexpr Duration kLeaseTimeout = 2s;  // a silent member must not delay the next renewal at the others

struct MemberAnswer {
  std::string error, detail;
  Batch batch;
  PH_FIELDS(error, detail, batch)
};

/// Returns the names of all members by their encoded names.
std::map<std::string, std::string> members_of(const port::Peers& peers) {
  std::map<std::string, std::string> out{{http::percent_encode(peers.name()), peers.name()}};
  for (const port::Peers::Node& node : peers.nodes()) out.emplace(http::percent_encode(node.name), node.name);
  return out;
}

/// A member whose disk fails is absent too, so that it does not stop the events of the others.
Result<Batch> batch_in(const std::string& member, const Result<std::string>& bytes) {
  const auto absent = [&member](std::string_view cause) {
    return fail(errors::absent, fmt::format("the member {} is absent: {}", member, cause));
  };
  if (!bytes && bytes.error().code == port::peer_errors::no_service) return absent("it is starting");
  if (!bytes) return absent(bytes.error().code.name());
  auto answer = peer::unpack<MemberAnswer>(*bytes);
  if (!answer) return absent("malformed answer");
  if (answer->error.empty()) return std::move(answer->batch);
  const std::optional<ErrorCode> code = refusal_named(answer->error);
  return code ? fail(*code, "member " + member + ": " + answer->detail) : absent(answer->detail);
}

void call_member(const Context& context, const std::string& member, const Call& call, const BatchDone& done) {
  const bool of_lease = call.kind >= Call::Kind::renew && call.kind <= Call::Kind::expire;
  context.peers->call(member, kEventsService, peer::pack(call), of_lease ? kLeaseTimeout : kDiskTimeout,
                      [member, done](const Result<std::string>& bytes) { done(batch_in(member, bytes)); });
}

class ClusterRead : public std::enable_shared_from_this<ClusterRead> {
 public:
  ClusterRead(const Context& context, Call call, ClusterPosition after)
      : context_(context), call_(std::move(call)), position_(std::move(after)) {}

  void next(const BatchDone& done) {
    batch_ = {.at_end = true};
    const auto names = members_of(*context_.peers);
    for (const auto& [key, name] : names) members_[key].name = name;
    std::erase_if(members_, [&names](const auto& member) { return !names.contains(member.first); });
    std::erase_if(position_, [&](const auto& part) {
      if (names.contains(part.first)) return false;
      batch_.absent.push_back(part.first);
      batch_.notes.push_back("the cluster has no member " + part.first + "; new positions omit it");
      end_.erase(part.first);
      return true;
    });
    context_.loop.post([self = shared_from_this(), done] { self->ask_from(self->members_.begin(), done); });
  }

 private:
  struct Member {
    std::string name;
    std::string gap_until;  // of the last reported gap
    uint64_t missed_bytes = 0;
    bool answered = false;
    bool noted = false;
    bool had_events = false;
    bool absent = false;
    bool finished = false;
    uint64_t oldest_ms = 0;  // this and the next as in Batch
    bool has_older_files = false;
  };
  using Members = std::map<std::string, Member>;

  void ask_from(Members::iterator at, const BatchDone& done) {
    while (at != members_.end() && at->second.finished) ++at;
    if (at == members_.end()) return done(finish_round());
    call_member(context_, at->second.name, call_for(at->first, at->second),
                [self = shared_from_this(), at, done](Result<Batch> part) {
                  if (part)
                    self->add(at->first, at->second, std::move(*part));
                  else if (!self->skip(at->second, part.error()))
                    return done(std::move(part));
                  self->ask_from(std::next(at), done);
                });
  }

  Call call_for(const std::string& key, const Member& member) const {
    Call out = call_;
    const auto own = position_.find(key);
    out.position = own == position_.end() ? "" : own->second;
    out.follow = false;
    out.asks_oldest = call_.position.empty() && !member.answered;
    out.since_reached = member.had_events;
    out.batch_bytes /= static_cast<uint32_t>(members_.size());
    if (member.answered) out.lease_ms = 0;
    // The member has joined since the run took its leases.
    if (out.lease_ms == 0 && out.position.empty() && !call_.position.empty()) out.lease_ms = kReadLeaseMs;
    return out;
  }

  /// Returns false if the error ends the read.
  bool skip(Member& member, const Error& error) {
    member.finished = !call_.follow;
    if (error.code != errors::absent) return error.code == errors::no_files;
    if (!std::exchange(member.absent, true)) {
      batch_.notes.push_back(error.detail);
      batch_.absent.push_back(member.name);
    }
    return true;
  }

  void add(const std::string& key, Member& member, Batch part) {
    if (std::exchange(member.absent, false)) batch_.notes.push_back("the member " + member.name + " is back");
    // Each call repeats the note about lines without a context.
    if (!part.notes.empty() && (!member.answered || (!call_.selection().empty() && !member.noted))) {
      member.noted = true;
      for (const std::string& note : part.notes) batch_.notes.push_back("member " + member.name + ": " + note);
    }
    if (!std::exchange(member.answered, true)) {
      if (!call_.follow) end_[key] = part.end;
      member.oldest_ms = part.oldest_ms;
      member.has_older_files = part.has_older_files;
      for (const LostDisk& lost : part.lost_disks) lost_at_.try_emplace(lost.member, lost.at_ms);
    }
    // The end of an idle member is the beginning of its empty chunk, which no read reaches.
    if (!call_.follow && part.at_end) end_[key] = part.position;
    member.finished = !call_.follow && part.position >= end_[key];
    member.had_events = member.had_events || part.events > 0;
    if (part.consumer_is_new) unknown_at_.push_back(member.name);
    has_confirmed_ = has_confirmed_ || part.consumer_has_confirmed;
    member.missed_bytes = part.missed_bytes;
    position_[key] = part.position;
    batch_.lines += part.lines;
    batch_.events += part.events;
    batch_.moved = batch_.moved || part.moved;
    batch_.at_end = batch_.at_end && (part.at_end || member.finished);
    for (const std::string& file : part.damaged) batch_.damaged.push_back(member.name + ":" + file);
    for (Gap& gap : part.gaps) {
      gap.node = member.name;
      if (std::exchange(member.gap_until, gap.until) != gap.until) batch_.gaps.push_back(std::move(gap));
    }
  }

  /// A read from the beginning expects all events that retention has kept. It lacks those of a lost disk, unless the
  /// other members have nothing that old either. If they have no events at all, the member may have had the only ones.
  void add_lost_disks() {
    for (const auto& [name, at_ms] : std::exchange(lost_at_, {})) {
      const auto lost = members_.find(http::percent_encode(name));
      if (lost == members_.end() || has_confirmed_ || call_.since_ms >= at_ms) continue;
      uint64_t oldest_ms = 0;
      for (const auto& [key, other] : members_)
        if (other.name != name && other.oldest_ms > 0)
          oldest_ms = oldest_ms == 0 ? other.oldest_ms : std::min(oldest_ms, other.oldest_ms);
      if (!lost->second.answered || lost->second.has_older_files || oldest_ms >= at_ms) continue;
      batch_.gaps.push_back({"the beginning", "its oldest event", false, name});
      batch_.notes.push_back("the member " + name + " has lost its disk before " +
                             to_rfc3339(from_unix_ms(static_cast<int64_t>(at_ms))));
    }
  }

  Result<Batch> finish_round() {
    if (position_.empty() && !batch_.absent.empty()) return fail(errors::absent, batch_.notes.front());
    if (position_.empty()) return fail(errors::no_files, "no member stores events: receiver.dir is not set");
    for (const auto& [key, member] : members_) batch_.missed_bytes += member.missed_bytes;
    for (const std::string& name : std::exchange(unknown_at_, {})) {
      if (!has_confirmed_) break;
      batch_.gaps.push_back({"the last confirmation", "its oldest event", false, name});
      batch_.notes.push_back("the member " + name + " has lost its disk, or was not read before");
    }
    add_lost_disks();
    batch_.position = to_text(position_);
    batch_.end = to_text(end_);
    return std::move(batch_);
  }

  const Context& context_;
  const Call call_;
  ClusterPosition position_, end_;
  Members members_;                          // changes only between two rounds
  bool has_confirmed_ = false;               // the consumer, at any member
  std::vector<std::string> unknown_at_;      // members that have created it in this round
  std::map<std::string, uint64_t> lost_at_;  // the lost disks that members have named in this round
  Batch batch_;                              // of the running round
};

/// The answers of the members to a change.
struct Outcomes {
  size_t waiting = 0;
  ClusterPosition position;
  std::string lines;
  std::vector<std::string> absent;
  std::optional<Error> refusal;
  std::optional<Error> unconcerned;  // an error only if no member has performed the change
  bool performed = false;

  void add(Call::Kind kind, const std::string& member, const Result<Batch>& part) {
    performed = performed || part.has_value();
    if (part) lines += part->lines;
    if (part)
      position[http::percent_encode(member)] = part->position;
    else if (part.error().code == errors::absent)
      absent.push_back(member);
    else if (part.error().code == errors::no_files ||
             (kind == Call::Kind::forget && part.error().code == chunk::consumer_errors::not_found))
      unconcerned = part.error();
    else
      refusal = part.error();
  }

  Result<Batch> result() const {
    if (refusal) return std::unexpected(*refusal);
    if (unconcerned && !performed && absent.empty()) return std::unexpected(*unconcerned);
    return Batch{.lines = lines, .position = to_text(position), .absent = absent};
  }
};

}  // namespace

void serve_members(const Context& context) {
  context.peers->serve(kEventsService, [&context](const std::string&, ByteView request, port::Peers::Respond respond) {
    const BatchDone done = [reply = std::make_shared<port::Peers::Respond>(std::move(respond))](Result<Batch> batch) {
      MemberAnswer answer;
      if (batch)
        answer.batch = std::move(*batch);
      else
        answer = {std::string(batch.error().code.name()), batch.error().detail};
      (*reply)(peer::pack(answer));
    };
    const auto call = peer::unpack<Call>(request);
    if (!call) return done(fail(errors::bad_request, "malformed call"));
    call_locally(context, *call, done);
  });
}

Result<BatchSource> read_cluster(const Context& context, const Call& call) {
  PH_ASSIGN(ClusterPosition after, parse_cluster_position(call.position));
  return BatchSource(
      std::bind_front(&ClusterRead::next, std::make_shared<ClusterRead>(context, call, std::move(after))));
}

void call_cluster(const Context& context, const Call& call, const BatchDone& done) {
  const auto members = members_of(*context.peers);
  Result<ClusterPosition> parts;
  if (call.kind == Call::Kind::confirm && call.position != "end")
    parts = parse_cluster_position(call.position);
  else
    for (const auto& [key, name] : members) parts->emplace(key, call.position);
  if (!parts) return context.fail_later(done, parts.error());
  const auto outcomes = std::make_shared<Outcomes>(Outcomes{.waiting = parts->size()});
  for (const auto& [key, position] : *parts) {
    Call own = call;
    own.position = position;
    const std::string member = members.contains(key) ? members.at(key) : key;
    call_member(context, member, own, [outcomes, kind = call.kind, member, done](const Result<Batch>& part) {
      outcomes->add(kind, member, part);
      if (--outcomes->waiting == 0) done(outcomes->result());
    });
  }
}

}  // namespace ph::consumers
