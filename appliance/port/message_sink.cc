#include "port/message_sink.h"

#include <algorithm>
#include <utility>

namespace ph::port {

void MessageTap::take_all(MessageRun run, PartDone done) {
  for (size_t i = 0; i < run.messages.size(); ++i) {
    run.messages[i].publisher = run.publisher;
    take(std::move(run.messages[i]), {}, [done, i](const Result<>& outcome) { done(i, 1, outcome.has_value()); });
  }
}

void MessageSink::publish_all(std::span<const Message> messages, std::move_only_function<void(Refused)> done) {
  PH_ASSERT(!messages.empty(), "the last answer runs `done`");
  struct Answers {
    size_t missing = 0;
    Refused refused;
    std::move_only_function<void(Refused)> done;
  };
  const auto answers = std::make_shared<Answers>(Answers{messages.size(), {}, std::move(done)});
  for (size_t i = 0; i < messages.size(); ++i)
    publish(messages[i], [answers, i](const Result<>& outcome) {
      if (!outcome) answers->refused.push_back(i);
      if (--answers->missing > 0) return;
      std::ranges::sort(answers->refused);
      answers->done(std::move(answers->refused));
    });
}

}  // namespace ph::port
