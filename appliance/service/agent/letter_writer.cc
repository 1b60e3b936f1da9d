#include "service/agent/letter_writer.h"

#include <utility>

#include "base/log.h"

namespace ph::agent {

void LetterWriter::write(port::DeadLetter letter) {
  ++pending_;
  write(std::make_shared<port::DeadLetter>(std::move(letter)));
}

void LetterWriter::when_written(port::Task task) {
  if (pending_ == 0) return task();
  waiters_.push_back(std::move(task));
}

/// At once, not with the next flush: a sink's own commit is asked for later and so comes after it on the disk thread.
void LetterWriter::write(std::shared_ptr<port::DeadLetter> letter) {
  auto outcome = std::make_shared<Result<>>();
  parts_.disk.run([letter, outcome, &letters = parts_.dead_letters] { *outcome = letters.append({*letter}); },
                  [this, alive = parts_.run.alive, letter, outcome] {
                    if (!*alive) return;
                    if (!*outcome) {
                      ++parts_.stats.dead_letter_failures;
                      log_error("dead_letter_write_failed",
                                {{"target", letter->target}, {"error", outcome->error().to_string()}});
                      failed_.push_back(letter);
                      if (!retry_->pending())
                        retry_->start(std::chrono::seconds(1), [this] {
                          for (auto& l : std::exchange(failed_, {})) write(std::move(l));
                        });
                      return;
                    }
                    if (--pending_ > 0) return;
                    all_written_();
                    for (auto& task : std::exchange(waiters_, {})) task();
                  });
}

}  // namespace ph::agent
