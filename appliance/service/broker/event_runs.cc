#include "service/broker/event_runs.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "service/broker/worker.h"

namespace ph::broker {
namespace {

/// Consecutive messages that wait for the same things, and therefore share one completion.
struct EventRun {
  /// The retained values that a comparison offers to a gateway come through the queue of its commands, too.
  static bool is_paced(const PublishedEvent& event) {
    return !event.message->from_link || event.kind == EventKind::from_link;
  }
  /// A comparison finds an offered command again after a crash, so the next one need not wait for its sync.
  static bool needs_disk(const PublishedEvent& event) {
    return !event.message->offered || event.message->origin.stream != 0;
  }
  /// A worker's report covers all earlier messages, so only its last one has to be awaited. One quorum would not do for
  /// all workers: each reports only the messages that it has got.
  void add(const DurabilityQuorum& quorum) {
    if (quorum.request == 0) {
      for (DurabilityQuorum& earlier : quorums) earlier.workers &= ~quorum.workers;
      std::erase_if(quorums, [](const DurabilityQuorum& q) { return q.workers == 0 && q.request == 0; });
    }
    quorums.push_back(quorum);
  }

  PublishCompletionPtr completion;
  bool waits_for_disk = true;
  std::vector<DurabilityQuorum> quorums{};  // of the routed messages
};

/// Holds the completion until the other workers have handled the routed messages, and these are on disk.
void await_sessions(Worker& worker, EventRun run) {
  if (run.quorums.empty()) return;
  const PublishCompletionPtr held = run.waits_for_disk ? std::move(run.completion) : nullptr;
  for (size_t i = 0; held && i < run.quorums.size(); ++i) held->hold();
  auto await_disk = [&worker, held, quorums = std::move(run.quorums)] {
    for (const DurabilityQuorum& quorum : quorums)
      worker.acks().when_durable(quorum, [held] {
        if (held) held->release();
      });
  };
  // A barrier wakes all workers. If no mailbox has a message, they have nothing to handle.
  if (!worker.context().hub && worker.context().mail.busy_workers() == 0) return await_disk();
  worker.context().mail.when_handled(std::move(await_disk));
}

void publish_event(Worker& worker, const PublishedEvent& event, LinkMessages& links, EventRun& run) {
  const std::shared_ptr<session::Message>& stamped = event.message;
  stamped->received = worker.context().loop.now() - event.age;
  using Arrival = RetainedStore::Arrival;
  const Arrival arrival = worker.retained().admit(stamped);
  if (arrival == Arrival::known || arrival == Arrival::relabelled) return;
  if (worker.context().durable) stamped->number = worker.context().durable->next();
  const session::MessagePtr message = stamped;
  if (arrival != Arrival::overruled) {
    const bool kept = links.keep(message, event.kind, run.completion);
    const Fanout fanout = worker.router().route(message, nullptr, run.completion);
    run.add(fanout.quorum);
    if (!fanout.any_receiver && event.kind != EventKind::local && !kept) links.end_without_subscriber(*message);
  }
  if (arrival == Arrival::newer) {
    if (message->stamp && !session::is_own(*message)) worker.router().repeat_if_overtaken(message);
    return;
  }
  // The message has lost against the present value of its topic. A subscriber that shows the last message would keep
  // showing the old state, so it gets that value again.
  run.completion->hold();
  worker.retained().repeat(
      message->topic,
      [&worker, completion = run.completion, waits = run.waits_for_disk](const session::MessagePtr& present) {
        await_sessions(worker, {completion, waits, {worker.router().route(present, nullptr, completion).quorum}});
      },
      [completion = run.completion] { completion->release(); });
}

}  // namespace

void publish_events(Worker& worker, std::span<const PublishedEvent> events, LinkMessages& links, port::Task done) {
  const auto all = std::make_shared<PublishCompletion>(std::move(done));
  for (auto next = events.begin(); next != events.end();) {
    const bool paced = EventRun::is_paced(*next), needs_disk = EventRun::needs_disk(*next);
    all->hold();
    EventRun run{std::make_shared<PublishCompletion>([all] { all->release(); }, paced), needs_disk};
    for (; next != events.end() && EventRun::is_paced(*next) == paced && EventRun::needs_disk(*next) == needs_disk;
         ++next)
      publish_event(worker, *next, links, run);
    const PublishCompletionPtr completion = run.completion;
    await_sessions(worker, std::move(run));
    completion->release();
  }
  all->release();
}

}  // namespace ph::broker
