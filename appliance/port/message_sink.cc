#include "port/message_sink.h"

#include <algorithm>
#include <utility>

namespace ph::port {

MessageRun::Row MessageRun::row_of(const Message& message) {
  return {.qos = message.qos,
          .retain = message.retain,
          .age_exact = message.age_exact,
          .expiry_seconds_plus_one = message.expiry_seconds_plus_one,
          .age = message.age,
          .stamp = message.stamp};
}

void MessageRun::add(Row row, const Texts& texts) {
  if (!bytes_) bytes_ = std::make_shared<std::string>();
  rows_.push_back({std::move(row), bytes_->size(), static_cast<uint32_t>(texts.topic.size()),
                   static_cast<uint32_t>(texts.properties.size()), static_cast<uint32_t>(texts.payload.size())});
  bytes_->append(texts.topic).append(texts.properties).append(texts.payload);
}

void MessageRun::reserve_like(const MessageRun& earlier) {
  constexpr size_t kReservedMax = 256 << 10;  // one large message must not cost each idle worker its size
  if (!bytes_) bytes_ = std::make_shared<std::string>();
  bytes_->reserve(std::min(earlier.bytes(), kReservedMax));
  rows_.reserve(earlier.size());
}

MessageRun::Texts MessageRun::texts(size_t i) const {
  const Placed& at = rows_[i];
  const char* const begin = bytes_->data() + at.offset;
  return {{begin, at.topic}, {begin + at.topic, at.properties}, {begin + at.topic + at.properties, at.payload}};
}

void MessageTap::take(const Message& message, WriteBatch with, std::move_only_function<void(Result<>)> done) {
  MessageRun::Row row = MessageRun::row_of(message);
  row.entries = std::make_shared<MessageRun::Entries>(MessageRun::Entries{std::move(with)});
  MessageRun run;
  run.add(std::move(row), {message.topic, message.properties, message.payload.view()});
  take_run(std::move(run),
           {[then = std::move(done)](size_t, size_t, const Result<>& outcome) mutable { then(outcome); }});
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
