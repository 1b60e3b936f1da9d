// RequestWork: the steps of one request that take time in proportion to its expanded size. They use only this object,
// so a lane may run them on its thread (work_lanes.h). The loop admits the categories between them.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "service/events/work_lanes.h"
#include "service/http_input/body_reader.h"

namespace ph::relay {

class RequestWork final : private RequestCategories {
 public:
  static constexpr uint64_t kEventsMax = 8UL << 20;  // its envelopes keep the loop busy
  // The loop admits each category, and masks the values that it is made of.
  static constexpr size_t kCategoriesMax = 10'000, kValueBytesMax = 1UL << 20;

  RequestWork(std::shared_ptr<const BodyReader> reader, http::ExchangePtr exchange, LaneLimits limits)
      : reader_(std::move(reader)), exchange_(std::move(exchange)), limits_(limits) {}

  /// Decompresses and converts the body. Sets `content` or `refusal`, and `noted`.
  void read(bool keyed);
  /// Returns true if the last read has lacked a filter that is in `admissions` now.
  bool must_read_again() const;
  /// Lets go of the decompressed body. Returns true if filter() has work.
  bool end_reading();
  /// Filters the lines and the dead letters of `content`. May set `refusal`.
  void filter();

  BodyReader::Content content;
  std::optional<Refusal> refusal;
  std::map<std::string, MaskedCategory> noted;  // categories that are not admitted yet
  std::map<std::string, Admission> admissions;  // by the own category of the lines, which may have secrets

 private:
  void note(const std::string& category, MaskedCategory masked, size_t value_bytes) override;
  const filter::Filter* filter_of(const std::string& category) override;
  std::expected<BodyReader::Content, Refusal> convert(bool keyed);

  const std::shared_ptr<const BodyReader> reader_;
  const http::ExchangePtr exchange_;
  const LaneLimits limits_;
  std::optional<Slice> body_;     // decompressed
  std::set<std::string> lacked_;  // categories whose filter the read has asked for before their admission
  size_t value_bytes_ = 0;
  bool too_many_ = false;  // categories, or bytes of their values
};

}  // namespace ph::relay
