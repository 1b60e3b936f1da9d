#include "service/http_input/http_input.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>

#include "base/ascii.h"
#include "base/json_text.h"
#include "base/saved_text.h"
#include "base/utf8.h"
#include "codec/event/category_template.h"
#include "core/intake/body_lines.h"
#include "core/intake/msgpack_lines.h"
#include "core/intake/otlp_json.h"
#include "core/intake/otlp_logs.h"
#include "core/intake/record_filters.h"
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

uint64_t add_to_fingerprint(uint64_t fingerprint, ByteView lines) {
  return ((fingerprint >> 32) + count_newlines(lines)) << 32 | crc32c(lines, static_cast<uint32_t>(fingerprint));
}

bool is_msgpack(std::string_view type) {
  return type.contains("msgpack") || type.contains("messagepack");
}

/// Returns the remedy for a body that has no lines; empty for other bodies. `type` is in lower case.
std::string_view media_fault(std::string_view type, ByteView body, bool filtered) {
  constexpr std::array<std::string_view, 7> kBinary = {"protobuf", "grpc", "cbor", "bson", "avro", "parquet", ".arrow"};
  const std::string_view media = type.substr(0, type.find(';'));
  if (media.starts_with("multipart/")) return "send the lines as the body, not as a form";
  if (!media.contains("json") && std::ranges::any_of(kBinary, [&](auto name) { return media.contains(name); }))
    return "send text, JSON or MessagePack; OpenTelemetry needs an input with the protocol otlp";
  if (type.contains("utf-16") && !body.empty() && !has_utf16_mark(body)) return "UTF-16 needs a byte order mark";
  if (filtered && !is_msgpack(type) && intake::is_wide_without_mark(body))
    return "the filters cannot read this body; send UTF-8, or UTF-16 with a byte order mark";
  return {};
}

class LinesReader final : public BodyReader {
 public:
  explicit LinesReader(const settings::LineInput& input) : line_max_(input.line_max.value_or(Bytes{}).value) {}

  std::string path() const override { return "/events/{category}"; }

  std::optional<std::string> category_in_path(const http::Exchange& exchange) const override {
    const std::string& category = exchange.parameter("category");
    return fault_of(category).empty() ? std::optional(category) : std::nullopt;
  }

  std::expected<Content, Refusal> read(const Request& request) const override {
    const std::string& category = request.exchange.parameter("category");
    const std::string_view fault = fault_of(category);
    if (!fault.empty()) return std::unexpected(Refusal{400, "BAD_REQUEST", std::string(fault)});
    const std::string type = ascii_lower(request.exchange.request().fields.single("Content-Type"));
    const filter::Filter* const filter = request.categories.filter_of(category);
    if (const std::string_view remedy = media_fault(type, request.body.view(), filter != nullptr); !remedy.empty())
      return std::unexpected(Refusal{415, "UNSUPPORTED_MEDIA_TYPE", std::string(remedy)});
    auto content = content_of(request, category, type, filter);
    if (!content) return std::unexpected(refusal_of(content.error()));
    return std::move(*content);
  }

  http::Response accepted(const http::Request&, uint64_t events, const Content& content, bool repeated) const override {
    std::string body = fmt::format(R"({{"events":{},"repeated":{})", events, repeated);
    if (content.rejected > 0)
      append_json_string(body.append(fmt::format(R"(,"rejected":{},"message":)", content.rejected)), content.fault);
    return response_with(200, body + "}\n", kJsonMedia);
  }

  http::Response refused(const http::Request&, const Refusal& refusal) const override {
    std::string body = fmt::format(R"({{"code":"{}","message":)", refusal.code);
    append_json_string(body, refusal.message);
    return response_with(refusal.status, body + "}\n", kJsonMedia);
  }

 private:
  static std::string_view fault_of(const std::string& category) {
    return is_utf8(category) ? event::category_fault(category) : "category is no UTF-8";
  }

  static uint64_t fingerprint_of(const Slice& lines, const intake::BadRecords& bad) {
    return add_to_fingerprint(add_to_fingerprint(0, lines.view()), bad.lines);
  }

  Result<Content> content_of(const Request& request, const std::string& category, std::string_view type,
                             const filter::Filter* filter) const {
    intake::BadRecords bad;
    Content out;
    Lines lines;
    const intake::BodyFormat format = intake::body_format(type);
    if (is_msgpack(type)) {
      if (request.keyed) {  // stored keys have the fingerprint of such a body as text
        intake::BadRecords none;
        PH_ASSIGN(const Slice text,
                  intake::body_lines(request.body, intake::BodyFormat::lines, request.body.size(), none));
        out.fingerprint = add_to_fingerprint(0, text.view());
      }
      PH_ASSIGN(lines,
                intake::msgpack_lines(request.body.view(), {line_max_, request.lines_max, filter, &out.lines}, bad));
    } else if (filter && format == intake::BodyFormat::json) {
      if (request.keyed) {  // without the filter, so that a retry still matches after a change of it
        PH_ASSIGN(const Slice text, intake::body_lines(request.body, format, line_max_, bad));
        out.fingerprint = fingerprint_of(text, std::exchange(bad, {}));
      }
      PH_ASSIGN(lines, intake::filtered_json_lines(request.body, line_max_, *filter, bad, request.lines_max));
      out.filter_lines = nullptr;
      out.filter_letters = intake::filter_bad_json;
    } else {
      PH_ASSIGN(lines.text, intake::body_lines(request.body, format, line_max_, bad));
      lines.count = count_newlines(lines.text.view());
      if (request.keyed) out.fingerprint = fingerprint_of(lines.text, bad);
    }
    if (lines.received() > 0) out.lines.push_back(std::move(lines));
    for (Lines& part : out.lines) part.category = category;
    if (!bad.first_fault) return out;
    if (out.lines.empty()) return std::unexpected(*bad.first_fault);
    out.rejected = bad.count;
    out.lost = bad.lost;
    out.fault = bad.first_fault->detail;
    if (bad.count > bad.lost) out.dead_letters.push_back({category, Slice(std::move(bad.lines)), bad.count - bad.lost});
    return out;
  }

  const size_t line_max_;
};

class OtlpReader final : public BodyReader {
 public:
  OtlpReader(event::CategoryTemplate category, size_t line_max) : template_(std::move(category)), line_max_(line_max) {}

  std::string path() const override { return "/v1/logs"; }

  std::expected<Content, Refusal> read(const Request& posted) const override {
    const http::Request& request = posted.exchange.request();
    if (!has_media(request, kJsonMedia) && !has_media(request, kProtobufMedia))
      return std::unexpected(
          Refusal{415, "UNSUPPORTED_MEDIA_TYPE", "Content-Type must be application/x-protobuf or application/json"});
    auto content = content_of(posted, encoding_of(request));
    if (!content) return std::unexpected(refusal_of(content.error()));
    return std::move(*content);
  }

  http::Response accepted(const http::Request& request, uint64_t, const Content& content, bool) const override {
    return respond(request, 200, intake::otlp_response(encoding_of(request), content.rejected, content.fault));
  }

  http::Response refused(const http::Request& request, const Refusal& refusal) const override {
    return respond(request, refusal.status, intake::otlp_status(encoding_of(request), refusal.message));
  }

 private:
  using Resource = intake::OtlpLogs::Resource;

  std::string category_of(ByteView service, ByteView host) const {
    std::string out;
    template_.fill(std::array<std::string_view, settings::kOtlpFields.size()>{service, host}, out);
    return out;
  }

  /// Notes the category of a resource, and returns it.
  std::string note(const Request& request, const Resource& resource) const {
    const auto masked_category = [this, service = resource.service,
                                  host = resource.host](const filter::Filter& filter) {
      constexpr ByteView kOpening = R"({"resource":{)";
      return category_of(intake::masked_member(filter, kOpening, "service.name", service),
                         intake::masked_member(filter, kOpening, "host.name", host));
    };
    std::string category = category_of(resource.service, resource.host);
    request.categories.note(category, masked_category, resource.service.size() + resource.host.size());
    return category;
  }

  /// Returns the lines in the order of their categories. Small resources share a block, and large ones are not copied.
  std::vector<Lines> take_lines(intake::OtlpLogs& logs) const {
    std::map<std::string, std::vector<Resource*>> by_category;
    for (Resource& resource : logs.resources)
      if (!resource.lines.empty()) by_category[category_of(resource.service, resource.host)].push_back(&resource);
    std::vector<Lines> out;
    for (const auto& [category, resources] : by_category) {
      intake::LinesBuilder small;
      for (Resource* resource : resources) {
        const auto table = std::make_shared<const event::LineTable>(std::move(resource->table));
        Lines lines{category, Slice(std::move(resource->lines)), table->lines(), table};
        const bool alone = resources.size() == 1 || lines.text.size() >= limits::kBlockBytesMax;
        if (small.received() > 0 && (alone || small.memory() >= limits::kBlockBytesMax))
          out.push_back(small.take(category));
        alone ? out.push_back(std::move(lines)) : small.add(lines);
      }
      if (small.received() > 0) out.push_back(small.take(category));
    }
    return out;
  }

  std::vector<Lines> take_bad_lines(intake::OtlpLogs& logs) const {
    std::vector<Lines> out;
    for (Resource& resource : logs.resources) {
      if (resource.bad_lines.empty()) continue;
      const auto table = std::make_shared<const event::LineTable>(std::move(resource.bad_table));
      out.push_back(
          {category_of(resource.service, resource.host), Slice(std::move(resource.bad_lines)), table->lines(), table});
    }
    return out;
  }

  /// Reads the body without masks, so that a retry still matches after a change of the filters.
  Result<uint64_t> fingerprint_of(ByteView body, intake::OtlpEncoding encoding, intake::OtlpLimits limits) const {
    std::string translated;
    if (encoding == intake::OtlpEncoding::json) {
      PH_ASSIGN(translated, intake::otlp_json_to_protobuf(body, intake::Doubles::approximate));
      body = translated;
    }
    PH_ASSIGN(auto logs, intake::read_otlp_logs(body, intake::OtlpEncoding::protobuf, limits));
    uint64_t out = 0;
    for (const Lines& lines : take_lines(logs)) out = add_to_fingerprint(out, lines.text.view());
    return out;
  }

  Result<Content> content_of(const Request& request, intake::OtlpEncoding encoding) const {
    const intake::OtlpLimits limits{line_max_, request.lines_max};
    Content out;
    if (request.keyed) {
      PH_ASSIGN(out.fingerprint, fingerprint_of(request.body.view(), encoding, limits));
    }
    const filter::Filter* filter = nullptr;  // of the last resource
    uint64_t last_number = 0;
    const auto mask = [&](const Resource& resource, ByteView value) {
      if (std::exchange(last_number, resource.number) != resource.number)
        filter = request.categories.filter_of(note(request, resource));
      return filter ? filter->mask(value).masked : std::nullopt;
    };
    PH_ASSIGN(auto logs, intake::read_otlp_logs(request.body.view(), encoding, limits, mask));
    for (const Resource& resource : logs.resources) note(request, resource);
    out.lines = take_lines(logs);
    out.divisible = true;
    out.dead_letters = take_bad_lines(logs);
    out.filter_lines = out.filter_letters = intake::filter_otlp_records;
    out.lost = out.rejected = logs.too_long + logs.malformed;
    for (const Lines& letters : out.dead_letters) out.lost -= letters.count;
    out.fault = logs.fault;
    if (logs.too_long > 0)
      out.fault.append(out.fault.empty() ? "" : "; ").append("records are longer than input.line_max");
    if (out.lines.empty() && out.rejected > 0)
      return fail(logs.malformed > 0 ? intake::errors::malformed : intake::errors::too_large, out.fault);
    return out;
  }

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
  const size_t line_max_;
};

}  // namespace

Result<std::unique_ptr<LineServer>> open_http_input(const LineServerContext& context) {
  return RequestServer::open(context, std::make_unique<LinesReader>(context.settings));
}

Result<std::unique_ptr<LineServer>> open_otlp_input(const LineServerContext& context) {
  auto category = event::CategoryTemplate::parse(context.settings.category, settings::kOtlpFields);
  if (!category) return fail(event::errors::bad_category, category.error());
  const size_t line_max = context.settings.line_max.value_or(Bytes{}).value;
  return RequestServer::open(context, std::make_unique<OtlpReader>(std::move(*category), line_max));
}

}  // namespace ph::relay
