#include "store/spool/unconfirmed_ends.h"

#include <utility>

#include "base/coding.h"
#include "base/guarded.h"
#include "base/log.h"

namespace ph::spool {

UnconfirmedEnds::UnconfirmedEnds(std::string key, port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store,
                                 std::function<void()> written)
    : key_(std::move(key)), loop_(loop), disk_(disk), store_(store), written_(std::move(written)) {}

Result<> UnconfirmedEnds::load(const std::set<std::string>& receivers, uint64_t end, port::WriteBatch& batch) {
  PH_ASSIGN(const auto stored, store_.get(key_));
  for (const std::string& receiver : receivers) ends_[receiver] = end;
  for (Reader in(stored ? ByteView(*stored) : ByteView()); in.ok() && !in.at_end();) {
    const auto known = ends_.find(std::string(in.sized()));
    const uint64_t earlier = in.varint();
    if (in.ok() && known != ends_.end()) known->second = earlier;
  }
  if (stored || !ends_.empty()) add_entry(batch);
  return {};
}

void UnconfirmedEnds::confirm(const std::string& receiver) {
  if (ends_.erase(receiver) > 0) write(true);
}

void UnconfirmedEnds::confirm_all() {
  if (!std::exchange(ends_, {}).empty()) write(true);
}

void UnconfirmedEnds::add_entry(port::WriteBatch& batch) const {
  std::string value;
  for (const auto& [receiver, end] : ends_) {
    put_sized(value, receiver);
    put_varint(value, end);
  }
  value.empty() ? batch.remove(key_) : batch.put(key_, std::move(value));
}

/// A full disk must not stop the delivery that frees it, so only the first attempt holds the records. A failed one is
/// repeated: with the old entry, the next start would take the events that were sent since for a sign of a restore.
void UnconfirmedEnds::write(bool holds_records) {
  static constexpr Duration kWriteAgainAfter = 1s;
  changes_ += holds_records ? 1 : 0;
  const auto stored = std::make_shared<bool>(false);
  port::WriteBatch batch;
  add_entry(batch);
  disk_.run([stored, batch = std::move(batch), &store = store_] { *stored = store.write(batch, true).has_value(); },
            guarded(token_, [this, stored, holds_records] {
              changes_ -= holds_records ? 1 : 0;
              if (!*stored) {
                if (holds_records) log_warn("spool_confirmation_not_written", {{"entry", key_}});
                if (!retry_) retry_ = loop_.make_timer();
                retry_->start(kWriteAgainAfter, [this] { write(false); });
              }
              written_();
            }));
}

}  // namespace ph::spool
