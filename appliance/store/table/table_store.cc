#include "store/table/table_store.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "store/table/copy.h"
#include "store/table/follower.h"
#include "store/table/writer.h"

namespace ph::table {
namespace {

uint64_t& counter_of(Counters& counters, const Result<>& result) {
  if (result || result.error().code == errors::not_visible) return counters.committed;
  if (result.error().code == errors::conflict) return counters.conflicts;
  return result.error().code == errors::no_quorum ? counters.no_quorum : counters.refused;
}

}  // namespace

TableStore::TableStore(port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store)
    : loop_(loop),
      copy_(std::make_unique<Copy>(loop, disk, store, counters_)),
      writer_(std::make_unique<Writer>(loop, *this, *copy_, counters_)),
      destroy_detached_(loop.make_timer()) {}

TableStore::~TableStore() = default;

Result<> TableStore::load() {
  return copy_->load();
}

// --- reads

const Row* TableStore::find(ByteView key) const {
  return copy_->find(key);
}

uint64_t TableStore::revision_of(ByteView key) const {
  return copy_->revision_of(key);
}

RowRange TableStore::scan(ByteView prefix) const {
  return copy_->scan(prefix);
}

std::shared_ptr<void> TableStore::watch(std::string prefix, std::function<void(const Keys&)> changed) {
  return copy_->watchers().add([table = std::move(prefix), call = std::move(changed)](const Keys& keys) {
    const auto first = std::lower_bound(keys.begin(), keys.end(), table);
    const auto last = std::find_if(first, keys.end(), [&](const std::string& key) { return !key.starts_with(table); });
    if (first != last) call(Keys(first, last));
  });
}

// --- writes

void TableStore::write(Transaction transaction, Done done) {
  auto plan = [this, history = std::string(copy_->history()),
               once = std::move(transaction)]() mutable -> Result<Transaction> {
    const auto names_revision = [](const Transaction::Condition& condition) { return condition.revision != 0; };
    if (history != copy_->history() && std::ranges::any_of(once.conditions, names_revision))
      return fail(errors::conflict, "the tables were replaced before the write");
    return std::move(once);
  };
  submit(std::move(plan), false, std::move(done));
}

void TableStore::update(Plan plan, Done done) {
  submit(std::move(plan), true, std::move(done));
}

void TableStore::submit(Plan plan, bool replan, Done done) {
  Done counted = [this, then = std::move(done)](Result<> result) mutable {
    --writes_;
    ++counter_of(counters_, result);
    then(std::move(result));
  };
  if (++writes_ > kWritesMax)
    loop_.post(guarded(
        alive_, [then = std::move(counted)]() mutable { then(fail(errors::busy, "too many changes at once")); }));
  else if (single())
    copy_->commit(std::move(plan), std::move(counted));
  else
    writer_->add(std::move(plan), replan, std::move(counted));
}

// --- the cluster

bool TableStore::shared() const {
  return copy_->shared();
}

bool TableStore::current() const {
  return follower_ ? follower_->current() : !shared();
}

std::optional<Instant> TableStore::quorum_since() const {
  return follower_ ? follower_->quorum_since() : std::nullopt;
}

std::string TableStore::trouble() const {
  if (current()) return {};
  return follower_ ? follower_->trouble() : "not connected to the tables of the cluster";
}

void TableStore::attach(std::unique_ptr<port::TableEngine> engine, Attach mode, port::Task done) {
  detach();
  follower_ = std::make_unique<Follower>(
      loop_, *copy_, counters_, std::move(engine), mode, [this] { writer_->advance(); }, std::move(done));
}

void TableStore::detach() {
  if (!follower_) return;
  follower_->stop();
  writer_->forget_calls();
  detached_.push_back(std::move(follower_));
  destroy_detached_->start(Duration::zero(), [this] { detached_.clear(); });
}

void TableStore::leave(Done done) {
  detach();
  copy_->unshare();
  copy_->flush(std::move(done));
}

port::TableEngine* TableStore::engine() const {
  return follower_ && follower_->current() ? &follower_->engine() : nullptr;
}

Result<std::vector<port::TableRevision>> TableStore::revisions_after(ByteView history, uint64_t after,
                                                                     size_t bytes) const {
  if (!engine() || history != copy_->history())
    return fail(port::table_errors::unavailable, "the core has no current copy of this history");
  return follower_->revisions_after(after, bytes);
}

Counters TableStore::counters() const {
  Counters out = counters_;
  out.rows = copy_->rows().size();
  out.bytes = copy_->bytes();
  out.revision = copy_->revision();
  out.current = current() ? 1 : 0;
  return out;
}

uint64_t TableStore::digest() const {
  return copy_->digest();
}

}  // namespace ph::table
