// MarkCheck: compares a journal with its replicas before a term replaces them. The disk of the host is older after the
// restore of a snapshot, and can lack the last batches after a crash. The newer copy has to win (docs/README.md).
#pragma once

#include <map>
#include <memory>

#include "service/replica/context.h"

namespace ph::replica {

/// Returns the mark of the journal below `prefix`, with counts of 0 if it has none. Errors: of the store.
Result<JournalMark> read_mark(port::KeyedStore& store, const std::string& prefix = {});

class MarkCheck {
 public:
  enum class Outcome : uint8_t { open, newest, outdated };

  /// Call regularly until the outcome is `newest`. `count` is that of the host's mark. A replica that is down counts
  /// only if a witness proves the journal outdated, or each failure of a replica could keep the sessions away.
  Outcome step(Context& context, const ShardRow& row, uint64_t count);

 private:
  struct Question {
    bool open = false;
    std::optional<JournalMark> answer;
  };

  void ask(Context& context, const std::string& node, const std::string& shard);
  bool ask_witnesses(Context& context, const ShardRow& row, uint64_t count);
  void note_restored(Context& context);

  std::map<std::string, Question> questions_;  // by replica
  std::map<std::string, Question> witnesses_;  // by core
  bool outdated_ = false;
  bool restored_ = false;
  std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::replica
