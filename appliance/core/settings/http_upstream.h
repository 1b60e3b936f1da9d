// Keys of [[upstream]] with protocol = "http": how events become requests.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "base/time.h"

namespace ph::settings {

struct At;
class Diagnostics;
struct Upstream;
template <class Row>
struct Key;

enum class PostFormat : uint8_t { lines, loki, elasticsearch, otlp };
struct HttpUpstream {
  PostFormat format = PostFormat::lines;
  std::vector<std::string> headers;       // "name: value"
  std::vector<std::string> labels;        // "name=value"
  std::vector<std::string> fields;        // names of the fields of events that are sent
  std::vector<std::string> otlp_records;  // masks of categories
  Bytes batch_max{1_MiB};
  Duration batch_interval = 1s;
  bool answers_with_page = false;
  bool operator==(const HttpUpstream&) const = default;
};

std::vector<Key<HttpUpstream>> http_keys();
void check_http_upstream(const Upstream& upstream, const At& at, Diagnostics& out);
void check_event_fields(const Upstream& upstream, const At& at, Diagnostics& out);

/// Returns the texts before and after the first `separator`, without white space around them.
std::pair<std::string, std::string> name_and_value(const std::string& text, char separator);

}  // namespace ph::settings
