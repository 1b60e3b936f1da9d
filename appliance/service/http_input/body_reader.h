// BodyReader: the meaning of the bodies of one protocol. http_input.cc has those of "http" and "otlp". A reader is
// immutable, and reads large bodies off the loop.
#pragma once

#include <expected>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "service/events/line_gate.h"
#include "service/http/exchange.h"

namespace ph::relay {

struct Refusal {
  int status = 400;
  std::string_view code;
  std::string message;
};
/// Returns the refusal for an error of core/intake.
Refusal refusal_of(const Error& error);

/// The filters of the categories in one request.
class RequestCategories {
 public:
  virtual ~RequestCategories() = default;
  /// Has a category admitted after the read, as LineGate::admit() does. `masked` must own its values, which have
  /// `value_bytes`. The lines keep the provisional category, and the server applies its filter to them.
  virtual void note(const std::string& category, MaskedCategory masked, size_t value_bytes) = 0;
  /// Returns the filter of a noted category, for the bytes that lines do not keep; null if it has none, or is not
  /// admitted yet. The body is read again if it then gets one.
  virtual const filter::Filter* filter_of(const std::string& category) = 0;
};

class BodyReader {
 public:
  struct Content {
    std::vector<Lines> lines;
    uint64_t rejected = 0;              // events that the response reports as not stored
    std::string fault{};                // of the first of them
    std::vector<Lines> dead_letters{};  // the bad records among them
    uint64_t lost = 0;                  // those of them that become no dead letter
    bool divisible = false;             // the response can report that some categories are not stored
    uint64_t fingerprint = 0;           // only with Request::keyed. Stored keys have it, so it must never change
    using ApplyFilter = void (*)(const filter::Filter&, Lines&);
    ApplyFilter filter_lines = intake::apply_filter;  // null: the reader has applied the filter
    ApplyFilter filter_letters = intake::apply_filter;
  };
  struct Request {
    const http::Exchange& exchange;
    Slice body;
    bool keyed = false;
    size_t lines_max = 0;  // bytes of all lines
    RequestCategories& categories;
  };

  virtual ~BodyReader() = default;
  virtual std::string path() const = 0;
  /// Returns the valid category that the path names, if the protocol has one. It is admitted before the read.
  virtual std::optional<std::string> category_in_path(const http::Exchange&) const { return std::nullopt; }
  virtual std::expected<Content, Refusal> read(const Request& request) const = 0;
  virtual http::Response accepted(const http::Request& request, uint64_t events, const Content& content,
                                  bool repeated) const = 0;
  virtual http::Response refused(const http::Request& request, const Refusal& refusal) const = 0;
};

}  // namespace ph::relay
