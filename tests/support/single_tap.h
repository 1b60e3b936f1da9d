// SingleTap: the base of a tap for tests of the broker, which gets the messages of a run one by one.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "port/message_sink.h"

namespace ph::test {

class SingleTap : public port::MessageTap {
 public:
  using Done = std::move_only_function<void(Result<>)>;
  virtual void take_one(port::Message message, port::MessageRun::Entries with, Done done) = 0;

  void take_run(port::MessageRun run, Progress progress) final {
    const auto reports = std::make_shared<Progress>(std::move(progress));
    for (size_t i = 0; i < run.size(); ++i) {
      const port::MessageRun::Row& row = run.row(i);
      take_one({.topic = std::string(run.texts(i).topic),
                .payload = run.payload(i),
                .qos = row.qos,
                .retain = row.retain,
                .expiry_seconds_plus_one = row.expiry_seconds_plus_one,
                .properties = std::string(run.texts(i).properties),
                .stamp = row.stamp},
               row.entries ? std::move(*row.entries) : port::MessageRun::Entries(),
               [reports, i](const Result<>& outcome) { reports->done(i, 1, outcome); });
    }
  }
};

}  // namespace ph::test
