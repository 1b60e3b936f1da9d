#include "service/http_input/http_input.h"

#include <fmt/core.h>

#include <array>

#include "base/ascii.h"
#include "base/json_text.h"
#include "base/utf8.h"
#include "codec/event/category_template.h"
#include "core/intake/body_lines.h"
#include "core/intake/otlp_logs.h"
#include "service/http_input/request_server.h"

namespace ph::relay {
namespace {

constexpr std::string_view kJsonMedia = "application/json";
constexpr std::string_view kProtobufMedia = "application/x-protobuf";

http::Response response_with(int status, std::string body, std::string_view media) {
  http::Response out{.status = status, .body = std::move(body)};
  out.fields.add("Content-Type", media);
  return out;
}

class LinesReader final : public BodyReader {
 public:
  explicit LinesReader(size_t line_max) : line_max_(line_max) {}

  std::string path() const override { return "/events/{category}"; }
  bool makes_categories() const override { return false; }

  std::expected<Content, Refusal> read(const http::Exchange& exchange, Slice body) const override {
    const std::string& category = exchange.parameter("category");
    const std::string_view fault = is_utf8(category) ? event::category_fault(category) : "category is no UTF-8";
    if (!fault.empty()) return std::unexpected(Refusal{400, "BAD_REQUEST", std::string(fault)});
    const ByteView type = exchange.request().fields.single("Content-Type");
    if (ascii_lower(type).starts_with("multipart/"))
      return std::unexpected(Refusal{415, "UNSUPPORTED_MEDIA_TYPE", "send the lines as the body, not as a form"});
    if (ascii_lower(type).contains("utf-16") && !body.empty() && !intake::has_utf16_mark(body.view()))
      return std::unexpected(Refusal{415, "UNSUPPORTED_MEDIA_TYPE", "UTF-16 needs a byte order mark"});
    const auto lines = intake::body_lines(std::move(body), intake::body_format(type), line_max_);
    if (!lines) return std::unexpected(refusal_of(lines.error()));
    if (lines->empty()) return Content{};
    return Content{.lines = {{category, *lines, count_newlines(lines->view())}}};
  }

  http::Response accepted(const http::Request&, uint64_t events, uint64_t, bool repeated) const override {
    return response_with(200, fmt::format("{{\"events\":{},\"repeated\":{}}}\n", events, repeated), kJsonMedia);
  }

  http::Response refused(const http::Request&, const Refusal& refusal) const override {
    std::string body = fmt::format(R"({{"code":"{}","message":)", refusal.code);
    append_json_string(body, refusal.message);
    return response_with(refusal.status, body + "}\n", kJsonMedia);
  }

 private:
  const size_t line_max_;
};

class OtlpReader final : public BodyReader {
 public:
  OtlpReader(event::CategoryTemplate category, intake::OtlpLimits limits)
      : template_(std::move(category)), limits_(limits) {}

  std::string path() const override { return "/v1/logs"; }
  bool makes_categories() const override { return template_.has_fields(); }

  std::expected<Content, Refusal> read(const http::Exchange& exchange, Slice body) const override {
    const http::Request& request = exchange.request();
    if (!has_media(request, kJsonMedia) && !has_media(request, kProtobufMedia))
      return std::unexpected(
          Refusal{415, "UNSUPPORTED_MEDIA_TYPE", "Content-Type must be application/x-protobuf or application/json"});
    auto logs = intake::read_otlp_logs(body.view(), encoding_of(request), limits_);
    if (!logs) return std::unexpected(refusal_of(logs.error()));
    std::map<std::string, std::string> by_category;
    std::string category;
    for (const intake::OtlpLogs::Resource& resource : logs->resources) {
      template_.fill(std::array<std::string_view, settings::kOtlpFields.size()>{resource.service, resource.host},
                     category);
      by_category[category] += resource.lines;
    }
    Content out{.rejected = logs->too_long};
    for (auto& [name, text] : by_category) {
      const uint64_t count = count_newlines(text);
      out.lines.push_back({name, Slice(std::move(text)), count});
    }
    return out;
  }

  http::Response accepted(const http::Request& request, uint64_t, uint64_t rejected, bool) const override {
    return respond(request, 200,
                   intake::otlp_response(encoding_of(request), rejected, "records are longer than input.line_max"));
  }

  http::Response refused(const http::Request& request, const Refusal& refusal) const override {
    return respond(request, refusal.status, intake::otlp_status(encoding_of(request), refusal.message));
  }

 private:
  static bool has_media(const http::Request& request, std::string_view media) {
    return ascii_lower(request.fields.single("Content-Type")).starts_with(media);
  }
  static intake::OtlpEncoding encoding_of(const http::Request& request) {
    return has_media(request, kProtobufMedia) ? intake::OtlpEncoding::protobuf : intake::OtlpEncoding::json;
  }
  static http::Response respond(const http::Request& request, int status, std::string body) {
    return response_with(status, std::move(body), has_media(request, kProtobufMedia) ? kProtobufMedia : kJsonMedia);
  }

  const event::CategoryTemplate template_;
  const intake::OtlpLimits limits_;
};

size_t line_max_of(const LineServerContext& context) {
  return context.settings.line_max.value_or(Bytes{}).value;
}

}  // namespace

Result<std::unique_ptr<LineServer>> open_http_input(const LineServerContext& context) {
  return RequestServer::open(context, std::make_unique<LinesReader>(line_max_of(context)));
}

Result<std::unique_ptr<LineServer>> open_otlp_input(const LineServerContext& context) {
  auto category = event::CategoryTemplate::parse(context.settings.category, settings::kOtlpFields);
  if (!category) return fail(event::errors::bad_category, category.error());
  const intake::OtlpLimits limits{line_max_of(context), context.settings.memory_max.value};
  return RequestServer::open(context, std::make_unique<OtlpReader>(std::move(*category), limits));
}

}  // namespace ph::relay
