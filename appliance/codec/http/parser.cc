#include "codec/http/parser.h"

#include <algorithm>
#include <boost/beast/http/basic_parser.hpp>
#include <limits>

namespace ph::http {
namespace {

namespace beast = boost::beast;
using Text = beast::string_view;

template <class Message>
inline constexpr bool kIsRequest = std::is_same_v<Message, Request>;

/// Returns "/a" for "http://host/a", which a client sends if it takes the server for a proxy (RFC 9112 3.2.2).
std::string origin_form(ByteView target) {
  if (!target.starts_with("http://") && !target.starts_with("https://")) return std::string(target);
  target.remove_prefix(std::min(target.find_first_of("/?", target.find("//") + 2), target.size()));
  return std::string(target.starts_with('/') ? "" : "/").append(target);
}

}  // namespace

template <class Message>
class Parser<Message>::Core final : public beast::http::basic_parser<kIsRequest<Message>> {
 public:
  Core(size_t most_head, uint64_t most_body) : head_max(most_head), body_max(most_body) {
    // A head is refused here as soon as more than head_max bytes are there; Beast counts only those of one call.
    this->header_limit(std::numeric_limits<uint32_t>::max());
    this->body_limit(boost::none);
  }

  Message message;
  const size_t head_max;
  uint64_t body_max;
  uint64_t body_bytes = 0;
  size_t head_bytes = 0;
  bool too_long = false;

  bool announces_more_than(uint64_t bytes_max) const {
    const auto length = this->content_length();
    return length && *length > bytes_max && !this->is_done();
  }

  /// Takes the complete lines of a request's head. As RFC 9112 2.2 permits, a line may end without CR, and empty lines
  /// may precede the request. Beast accepts neither, so it gets a corrected copy.
  std::expected<size_t, ParseFault> take_lines(ByteView bytes) {
    size_t taken = 0;
    bool ended = false;
    for (size_t end = bytes.find('\n'); !ended && end != ByteView::npos; end = bytes.find('\n', taken)) {
      ByteView line = bytes.substr(taken, end - taken);
      taken = end + 1;
      if (head_bytes + taken > head_max) return std::unexpected(ParseFault::head_too_long);
      if (line.ends_with('\r')) line.remove_suffix(1);
      ended = line.empty() && !head_.empty();
      if (head_.empty() && line.empty()) continue;
      const bool first = head_.empty();
      head_.append(line).append("\r\n");
      if ((first || ended) && !put_head(ended)) return std::unexpected(ParseFault::malformed);
    }
    head_bytes += taken;
    if (ended) return taken;
    const ByteView rest = bytes.substr(taken);
    // A client of a binary protocol may never send a line.
    const auto is_binary = [](char c) { return c != '\r' && static_cast<unsigned char>(c) < ' '; };
    if (head_.empty() && std::ranges::any_of(rest, is_binary)) return std::unexpected(ParseFault::malformed);
    if (head_bytes + rest.size() > head_max) return std::unexpected(ParseFault::head_too_long);
    return taken;
  }

 private:
  /// Passes the first line, or the rest of the head, to Beast. Returns false if it is malformed.
  bool put_head(bool whole) {
    beast::error_code failed;
    head_put_ += this->put(boost::asio::const_buffer(head_.data() + head_put_, head_.size() - head_put_), failed);
    if (!whole) return !failed || failed == beast::http::error::need_more;
    std::string().swap(head_);
    return !failed && this->is_header_done();
  }

  std::string head_;     // of a request, until it is complete
  size_t head_put_ = 0;  // bytes of it that Beast has taken

  void on_request_impl(beast::http::verb, Text method, Text target, int version, beast::error_code&) override {
    if constexpr (kIsRequest<Message>) {
      message.method.assign(method.data(), method.size());
      message.target = origin_form({target.data(), target.size()});
      message.version = version;
    }
  }
  void on_response_impl(int status, Text, int version, beast::error_code&) override {
    if constexpr (!kIsRequest<Message>) {
      message.status = status;
      message.version = version;
    }
  }
  void on_field_impl(beast::http::field, Text name, Text value, beast::error_code&) override {
    if (!this->is_header_done()) message.fields.add({name.data(), name.size()}, {value.data(), value.size()});
  }
  void on_header_impl(beast::error_code&) override { message.keep_alive = this->keep_alive(); }
  void on_body_init_impl(const boost::optional<uint64_t>&, beast::error_code&) override {}
  size_t on_body_impl(Text bytes, beast::error_code& failed) override { return add(bytes, failed); }
  void on_chunk_header_impl(uint64_t, Text, beast::error_code&) override {}
  size_t on_chunk_body_impl(uint64_t, Text bytes, beast::error_code& failed) override { return add(bytes, failed); }
  void on_finish_impl(beast::error_code&) override {}

  size_t add(Text bytes, beast::error_code& failed) {
    body_bytes += bytes.size();
    too_long = body_bytes > body_max;
    if (too_long)
      failed = beast::http::error::body_limit;
    else
      message.body.append(bytes.data(), bytes.size());
    return bytes.size();
  }
};

template <class Message>
Parser<Message>::Parser(size_t head_max, uint64_t body_max) : core_(std::make_unique<Core>(head_max, body_max)) {}
template <class Message>
Parser<Message>::~Parser() = default;
template <class Message>
Parser<Message>::Parser(Parser&&) noexcept = default;
template <class Message>
Parser<Message>& Parser<Message>::operator=(Parser&&) noexcept = default;

template <class Message>
bool Parser<Message>::limit_body(uint64_t bytes_max) {
  core_->body_max = bytes_max;
  return !has_head() || !core_->announces_more_than(bytes_max);
}
template <class Message>
void Parser<Message>::skip_body() {
  core_->skip(true);
}

template <class Message>
std::expected<size_t, ParseFault> Parser<Message>::parse(ByteView bytes) {
  if (complete() || bytes.empty()) return 0;
  Core& core = *core_;
  const bool in_head = !core.is_header_done();
  if (in_head && kIsRequest<Message>) return core.take_lines(bytes);
  if (!in_head) {
    core.eager(true);
    if (core.announces_more_than(core.body_max)) return std::unexpected(ParseFault::body_too_long);
  }
  beast::error_code failed;
  const size_t taken = core.put(boost::asio::const_buffer(bytes.data(), bytes.size()), failed);
  if (core.too_long) return std::unexpected(ParseFault::body_too_long);
  if (failed && failed != beast::http::error::need_more) return std::unexpected(ParseFault::malformed);
  const size_t left = bytes.size() - taken;
  if (in_head) {
    core.head_bytes += taken;
    if (core.head_bytes + (core.is_header_done() ? 0 : left) > core.head_max)
      return std::unexpected(ParseFault::head_too_long);
  } else if (!complete() && left > core.head_max) {
    return std::unexpected(ParseFault::malformed);  // the line in front of a chunk
  }
  return taken;
}

template <class Message>
std::expected<void, ParseFault> Parser<Message>::end() {
  if (complete()) return {};
  beast::error_code failed;
  if (core_->got_some()) core_->put_eof(failed);
  if (failed || !complete()) return std::unexpected(ParseFault::cut_short);
  return {};
}

template <class Message>
bool Parser<Message>::has_head() const {
  return core_->is_header_done();
}
template <class Message>
bool Parser<Message>::complete() const {
  return core_->is_done();
}
template <class Message>
Message& Parser<Message>::message() {
  return core_->message;
}

template class Parser<Request>;
template class Parser<Response>;

}  // namespace ph::http
