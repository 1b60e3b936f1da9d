#include "service/http_input/request_work.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/ascii.h"
#include "core/intake/content_encoding.h"
#include "core/intake/line_parts.h"
#include "core/intake/record_filters.h"

namespace ph::relay {
namespace {

std::expected<Slice, Refusal> plain_body(const http::ExchangePtr& exchange, size_t bytes_max) {
  const http::Fields& fields = exchange->request().fields;
  const std::string encoding = ascii_lower(fields.single("Content-Encoding"));
  const auto too_large = [bytes_max] {
    return std::unexpected(
        Refusal{413, "TOO_LARGE",
                fmt::format("the decompressed body exceeds input.request_max, which is {} bytes", bytes_max)});
  };
  if (fields.count("Content-Encoding") == 0 || encoding == "identity") {
    if (exchange->body().size() > bytes_max) return too_large();
    const std::string_view apparent = intake::apparent_encoding(exchange->body());
    if (apparent.empty()) return Slice(exchange, exchange->body());
    return std::unexpected(
        Refusal{400, "BAD_REQUEST", fmt::format("the body is {0}, but Content-Encoding: {0} is missing", apparent)});
  }
  const intake::ContentEncoding* const known = intake::find_encoding(encoding);
  if (!known)
    return std::unexpected(
        Refusal{415, "UNSUPPORTED_MEDIA_TYPE", fmt::format("Content-Encoding must be {}", intake::kEncodingNames)});
  auto plain = known->decode(exchange->body(), bytes_max);
  if (plain) return Slice(std::move(*plain));
  if (plain.error().code == intake::errors::too_large) return too_large();
  return std::unexpected(
      Refusal{400, "BAD_REQUEST", fmt::format("the body is no valid {}: {}", known->name, plain.error().detail)});
}

}  // namespace

Refusal refusal_of(const Error& error) {
  return error.code == intake::errors::too_large ? Refusal{413, "TOO_LARGE", error.detail}
                                                 : Refusal{400, "BAD_REQUEST", error.detail};
}

void RequestWork::note(const std::string& category, MaskedCategory masked, size_t value_bytes) {
  if (too_many_ || admissions.contains(category) || !noted.try_emplace(category, std::move(masked)).second) return;
  value_bytes_ += value_bytes;
  too_many_ = noted.size() > kCategoriesMax || value_bytes_ > kValueBytesMax;
}

const filter::Filter* RequestWork::filter_of(const std::string& category) {
  if (const auto admitted = admissions.find(category); admitted != admissions.end())
    return admitted->second.filter.get();
  if (!too_many_) lacked_.insert(category);
  return nullptr;
}

std::expected<BodyReader::Content, Refusal> RequestWork::convert(bool keyed) {
  if (!body_) {
    PH_ASSIGN(body_, plain_body(exchange_, limits_.body_max));
  }
  PH_ASSIGN(auto out, reader_->read({*exchange_, body_.value_or(Slice()), keyed, limits_.lines_max, *this}));
  uint64_t events = 0;
  for (const Lines& lines : out.lines) events += lines.received();
  if (events > kEventsMax)
    return std::unexpected(Refusal{413, "TOO_LARGE", fmt::format("a request may have {} events", kEventsMax)});
  if (too_many_)
    return std::unexpected(Refusal{
        413, "TOO_LARGE",
        fmt::format("a request may have {} categories, which are made of {} bytes", kCategoriesMax, kValueBytesMax)});
  return out;
}

void RequestWork::read(bool keyed) {
  content = {};
  lacked_.clear();
  auto converted = convert(keyed);
  if (converted)
    content = std::move(*converted);
  else
    refusal = std::move(converted.error());
}

bool RequestWork::must_read_again() const {
  return std::ranges::any_of(lacked_, [this](const std::string& own) { return admissions.at(own).filter != nullptr; });
}

bool RequestWork::end_reading() {
  body_.reset();
  return std::ranges::any_of(admissions, [](const auto& entry) { return entry.second.filter != nullptr; });
}

void RequestWork::filter() {
  const auto of_lines = [this](Lines& lines) {
    const auto& own = admissions.at(lines.category).filter;
    if (own && content.filter_lines) content.filter_lines(*own, lines);
  };
  const auto of_letters = [this](Lines& letters) {
    const auto& own = admissions.at(letters.category).filter;
    if (!own) return;
    content.filter_letters(*own, letters);
    intake::mask_cut_strings(*own, letters);
  };
  Result<> outcome = intake::filter_in_parts(content.lines, limits_.lines_max, of_lines);
  if (outcome) outcome = intake::filter_in_parts(content.dead_letters, limits_.lines_max, of_letters);
  if (!outcome) refusal = refusal_of(outcome.error());
}

}  // namespace ph::relay
