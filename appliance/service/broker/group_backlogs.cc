#include "service/broker/group_backlogs.h"

namespace ph::broker {
namespace {

constexpr Duration kDemandRetry = 20ms;

}  // namespace

void GroupBacklogs::tick() {
  for (auto& [group, sources] : groups_) sources.lagging.clear();
  for (Client* client : loads_.tick())
    for (const session::SharedKey& group : client->backlog().groups())
      sources_of(*group).lagging.push_back(client->uid);
}

GroupBacklogs::Sources& GroupBacklogs::sources_of(const std::string& group) {
  const auto [it, fresh] = groups_.try_emplace(group);
  if (fresh) context_.loop.post([this, group] { ask(group); });
  return it->second;
}

void GroupBacklogs::ask(const std::string& group) {
  if (!context_.hub) {
    const topics::SharedGroup* const members = routes_.find_group(group);
    return serve(group, members ? members->demand(context_.options.shared_strategy) : topics::Demand::none);
  }
  const DemandQuery query{group, context_.hub->request(), std::make_shared<topics::Demand>()};
  context_.hub->after(query.request, [this, query] { serve(query.group, *query.answer); });
  context_.hub->send(query);
}

void GroupBacklogs::serve(const std::string& group, topics::Demand demand) {
  Sources& sources = groups_.at(group);
  if (demand == topics::Demand::none) sources.lagging.clear();  // only an ended session gives to offline members
  if (context_.stopping || (sources.ended.empty() && sources.lagging.empty())) {
    groups_.erase(group);
    return;
  }
  const auto again = [this, group] { ask(group); };
  const bool congested = (context_.durable && context_.durable->waiting_bytes() > limits::kJournalBytesMax) ||
                         (context_.hub && context_.hub->full());
  if (demand == topics::Demand::later || congested) return retry(again);

  const bool ended = !sources.ended.empty();
  std::deque<uint64_t>& line = ended ? sources.ended : sources.lagging;
  const uint64_t uid = line.front();
  line.pop_front();
  if (ended) return drain_page(uid, again);
  Client* const client = loads_.find_lagging(uid);
  if (!client || (client->durable && !context_.owns_sessions())) return context_.loop.post(again);
  session::SharedPage page = client->backlog().take(group);
  if (page.more) line.push_back(uid);
  pass_on(client->session->uid(), std::move(page), again);
  client->session->pump(context_.loop.now());
  events_.unpark(*client);
}

/// Runs `then` in a later turn, when each message is at its next place. A member that they have made busy has said so
/// by then, or its node parks further ones.
void GroupBacklogs::pass_on(uint64_t uid, session::SharedPage page, port::Task then) {
  const auto done = std::make_shared<PublishCompletion>(
      [&loop = context_.loop, pending = page.pending, next = std::move(then)]() mutable {
        if (pending) *pending = false;
        loop.post(std::move(next));
      });
  const auto ended = ended_.find(uid);
  const bool evicted = ended != ended_.end() && (ended->second.why.reason == DropReason::session_evicted ||
                                                 ended->second.why.reason == DropReason::session_disk_full);
  for (const session::SharedMessage& m : page.messages) {
    done->hold();
    router_.redistribute(m, {uid, m.sequence, done, evicted});
  }
  done->release();
}

void GroupBacklogs::retry(port::Task task) {
  retries_.push_back(std::move(task));
  if (retries_.size() > 1) return;
  retry_->start(kDemandRetry, [this] {
    for (port::Task& due : std::exchange(retries_, {})) due();
  });
}

// --- ended sessions

void GroupBacklogs::drain(const SessionPtr& ended, session::SessionDrop why) {
  if (ended->marks.evicted) {
    why = DropReason::session_disk_full;
    context_.counters.limit_queue_disk.add(ended->held());
  }
  if (ended->uid() == 0) {  // no quota would limit the memory of such sessions while they wait
    for (const session::SharedMessage& m : session::SharedBacklog(*ended).take_remaining(why).messages)
      router_.redistribute(m, {});
    return ended->end(why);
  }
  ended_.insert_or_assign(ended->uid(), Ended{ended, why});
  if (context_.hub && context_.hub->state.discarding) return finish(ended->uid());
  if (ended->durable()) return drain_page(ended->uid(), [] {});
  context_.durable->once_durable(context_.durable->turn(), [this, uid = ended->uid()] { drain_page(uid, [] {}); });
}

void GroupBacklogs::drain_page(uint64_t uid, port::Task then) {
  const auto it = ended_.find(uid);
  if (it == ended_.end() || !it->second.more) return context_.loop.post(std::move(then));  // discarded
  Ended& ended = it->second;
  session::SharedPage page = session::SharedBacklog(*ended.session).take_remaining(ended.why);
  ended.more = page.more;
  if (page.messages.empty() && !page.more) {
    finish(uid);
    return context_.loop.post(std::move(then));
  }
  ended.passing = true;
  // The groups of the next page are not known yet, so it waits for the last one of this page.
  const session::SharedKey group = page.messages.empty() ? nullptr : page.messages.back().shared;
  pass_on(uid, std::move(page), [this, uid, group, &ended, next = std::move(then)]() mutable {
    ended.passing = false;
    if (!ended.more)
      finish(uid);
    else if (group)
      sources_of(*group).ended.push_back(uid);
    else if (!context_.stopping)
      context_.durable->once_durable(context_.durable->turn(), [this, uid] { drain_page(uid, [] {}); });
    next();
  });
}

void GroupBacklogs::finish(uint64_t uid) {
  Ended& ended = ended_.at(uid);
  ended.more = false;
  // If the journal erased an entry that another worker also removes, its message would lose two references.
  if (session::SharedBacklog(*ended.session).returning()) return retry([this, uid] { finish(uid); });
  context_.durable->forget(*ended.session);  // a read may have asked the journal to wake the session
  // The node that took over has the messages of a durable session.
  const bool moved = ended.session->durable() && context_.hub && context_.hub->state.discarding;
  ended.session->end(moved ? std::nullopt : std::optional(ended.why));
  context_.durable->ended(uid);
  ended_.erase(uid);
}

void GroupBacklogs::discard() {
  for (auto it = ended_.begin(); it != ended_.end();) {
    auto& [uid, ended] = *it++;
    if (std::exchange(ended.more, false) && !ended.passing) finish(uid);
  }
}

}  // namespace ph::broker
