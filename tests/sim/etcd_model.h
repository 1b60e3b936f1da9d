// EtcdModel: a linearizable store with the behaviour of etcd that its clients can observe. It belongs to no process and
// never loses a commit, except in wipe(). Each simulated node reaches it through an engine of its own.
//
// The model has no members. A callback of each engine decides whether its node reaches a quorum at present. The model
// must outlive the last step of the world.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/guarded.h"
#include "port/table_engine.h"
#include "sim/world.h"

namespace ph::sim {

class EtcdModel {
 public:
  using Rows = std::map<std::string, port::TableRow, std::less<>>;

  /// Probabilities for each call, or for each delivery of a watch.
  struct Faults {
    double request_lost = 0;
    double response_lost = 0;
    double late_commit = 0;   // a transaction reaches the log after its timeout, even if its process has ended
    double watch_silent = 0;  // the watch delivers nothing more, without an error
    double watch_ended = 0;
    double watch_repeats = 0;  // the watch goes back by some revisions
    double compaction = 0;     // after a commit
    Duration watch_delay_max = 10ms;

    static Faults of(Random& random) {
      const auto some = [&](double chance) { return random.chance(0.6) ? chance : 0; };
      return {some(0.05), some(0.05), some(0.05), some(0.02),
              some(0.02), some(0.05), some(0.05), random.chance(0.3) ? 600ms : 10ms};
    }
  };
  Faults faults;
  size_t page_rows = 64;
  std::function<void(const port::TableChange&)> on_change;

  explicit EtcdModel(World& world) : world_(world) {}

  /// Returns an engine for the process of `loop`. `has_quorum` is called only while the engine exists.
  std::unique_ptr<port::TableEngine> engine(Loop& loop, std::function<bool()> has_quorum) {
    return std::make_unique<Engine>(*this, loop, std::move(has_quorum));
  }

  const Rows& rows() const { return rows_; }
  /// Returns all commits, also compacted ones. The first has revision 2, as in etcd.
  const std::vector<port::TableRevision>& log() const { return log_; }
  uint64_t revision() const { return log_.size() + 1; }
  Rows rows_at(uint64_t number) const {
    Rows out;
    for (size_t i = 0; i < log_.size() && log_[i].number <= number; ++i) apply(log_[i], out);
    return out;
  }
  /// Commits at once.
  port::TableOutcome commit(const port::TableTransaction& transaction) {
    for (const auto& [key, expected] : transaction.conditions)
      if ((rows_.contains(key) ? rows_.at(key).revision : 0) != expected) return {false, revision()};
    log_.push_back({revision() + 1, transaction.changes});
    apply(log_.back(), rows_);
    if (on_change) std::ranges::for_each(transaction.changes, on_change);
    if (happens(faults.compaction)) compact();
    wake_watches();
    return {true, revision()};
  }
  void compact() { compacted_ = revision(); }
  /// Replaces the store by an empty one, as a recovery does. Revisions begin again, and watches end.
  void wipe() {
    rows_.clear();
    log_.clear();
    compacted_ = 0;
    ++wipes_;
    wake_watches();
  }

 private:
  class Engine final : public port::TableEngine {
   public:
    Engine(EtcdModel& model, Loop& loop, std::function<bool()> has_quorum)
        : model_(model),
          world_(model.world_),
          loop_(loop),
          has_quorum_(std::move(has_quorum)),
          timer_(loop.make_timer()) {}

    void head(Duration timeout, Done<port::TableHead> done) override {
      call(timeout, std::move(done), [&model = model_] {
        const auto row = model.rows_.find(port::kHistoryKey);
        return port::TableHead{row == model.rows_.end() ? "" : row->second.value, model.revision(), model.revision()};
      });
    }
    void commit(const port::TableTransaction& transaction, Duration timeout, Done<port::TableOutcome> done) override {
      const auto run = [&model = model_, transaction] { return model.commit(transaction); };
      if (!has_quorum_() || !model_.happens(model_.faults.late_commit)) return call(timeout, std::move(done), run);
      world_.after(timeout + world_.between(1ms, 5s), nullptr, [run] { run(); });
      time_out(timeout, std::move(done));
    }
    void page(const std::string& from, uint64_t revision, Duration timeout, Done<port::TablePage> done) override {
      call(timeout, std::move(done), [&model = model_, from, revision] { return model.page(from, revision); });
    }
    void watch(const std::string&, uint64_t after, OnRevisions deliver) override {
      delivered_ = after;
      wipes_ = model_.wipes_;
      deliver_ = std::move(deliver);
      wake_ = std::make_shared<std::function<void()>>([this] { wake(); });
      model_.watches_.push_back(wake_);
      wake();
    }
    std::string source() const override { return "the model of etcd"; }

   private:
    template <class T>
    void time_out(Duration timeout, Done<T> done) {
      world_.after(timeout, loop_.process(), guarded(alive_, [then = std::move(done)]() mutable {
                     then(fail(port::table_errors::unavailable, "no response in time"));
                   }));
    }
    template <class T, class Run>
    void call(Duration timeout, Done<T> done, Run run) {
      if (!has_quorum_() || model_.happens(model_.faults.request_lost)) return time_out(timeout, std::move(done));
      const Duration there = world_.between(1ms, 8ms);
      const auto result = std::make_shared<Result<T>>();
      world_.after(there, nullptr, [result, run] { *result = run(); });
      if (model_.happens(model_.faults.response_lost)) return time_out(timeout, std::move(done));
      world_.after(there + world_.between(1ms, 8ms), loop_.process(),
                   guarded(alive_, [result, then = std::move(done)]() mutable { then(std::move(*result)); }));
    }
    void wake() {
      if (!timer_->pending()) timer_->start(world_.between(1ms, model_.faults.watch_delay_max), [this] { send(); });
    }
    void send() {
      const Faults& chances = model_.faults;
      if (!wake_ || model_.happens(chances.watch_silent)) return wake_.reset();
      const bool ended = !has_quorum_() || wipes_ != model_.wipes_ || model_.happens(chances.watch_ended);
      if (ended || delivered_ + 1 < model_.compacted_) {
        wake_.reset();
        return deliver_(fail(ended ? port::table_errors::unavailable : port::table_errors::compacted));
      }
      if (delivered_ > 4 && model_.happens(chances.watch_repeats)) delivered_ -= 4;
      std::vector<port::TableRevision> revisions;
      const size_t count = world_.random().chance(0.3) ? 1 : 1000;
      for (; delivered_ < model_.revision() && revisions.size() < count; ++delivered_)
        revisions.push_back(model_.log_.at(delivered_ - 1));
      if (delivered_ < model_.revision()) wake();
      deliver_(std::move(revisions));
    }

    EtcdModel& model_;
    World& world_;
    Loop& loop_;
    std::function<bool()> has_quorum_;
    std::unique_ptr<port::Timer> timer_;
    uint64_t delivered_ = 0;
    uint64_t wipes_ = 0;
    OnRevisions deliver_;
    std::shared_ptr<std::function<void()>> wake_;  // null: the watch has ended or is silent
    std::shared_ptr<void> alive_ = std::make_shared<bool>();
  };

  static void apply(const port::TableRevision& committed, Rows& to) {
    for (const auto& [key, value] : committed.changes) {
      to.erase(key);
      if (value) to[key] = {*value, committed.number};
    }
  }
  bool happens(double chance) { return world_.random().chance(chance); }
  void wake_watches() {
    std::erase_if(watches_, [](const auto& watch) { return watch.expired(); });
    for (const auto& watch : watches_) (*watch.lock())();
  }
  Result<port::TablePage> page(const std::string& from, uint64_t number) const {
    if (number == 0) number = revision();
    if (number < compacted_ || number > revision()) return fail(port::table_errors::compacted, "no such revision");
    const Rows then = rows_at(number);
    port::TablePage out{.revision = number};
    auto it = then.lower_bound(from);
    for (; it != then.end() && out.rows.size() < page_rows; ++it) out.rows.emplace_back(*it);
    out.more = it != then.end();
    return out;
  }

  World& world_;
  Rows rows_;
  std::vector<port::TableRevision> log_;
  uint64_t compacted_ = 0;
  uint64_t wipes_ = 0;
  std::vector<std::weak_ptr<std::function<void()>>> watches_;
};

}  // namespace ph::sim
