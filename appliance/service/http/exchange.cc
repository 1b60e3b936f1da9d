#include "service/http/exchange.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/mask.h"
#include "base/result.h"

namespace ph::http {

Response error_response(int status, ByteView code, ByteView message) {
  return {.status = status,
          .body = fmt::format(R"({{"code":"{}","message":"{}"}})", code, message),
          .fields = {{"Content-Type", "application/json"}}};
}

Response too_many_response(ByteView code, ByteView message, int wait_seconds) {
  Response out = error_response(429, code, message);
  out.fields.add("Retry-After", std::to_string(wait_seconds));
  return out;
}

Response locked_out_response() {
  return too_many_response("TOO_MANY_FAILURES", "too many failed attempts; try again in some seconds", 5);
}

bool Caller::may_read(ByteView category) const {
  const auto matches = [category](const std::string& mask) { return mask_matches(mask, category); };
  return role >= Role::administrator || (role == Role::consumer && std::ranges::any_of(consumer.categories, matches));
}

bool Caller::includes(const Caller& other) const {
  if (other.role != Role::consumer || role >= Role::administrator) return role >= other.role;
  const auto has = [this](const std::string& mask) { return std::ranges::count(consumer.categories, mask) > 0; };
  return role == Role::consumer && std::ranges::all_of(other.consumer.categories, has);
}

Exchange::~Exchange() {
  if (progress_ == Progress::none) respond(error_response(500, "INTERNAL_ERROR", "the request ended without a result"));
  end();
}

const std::string& Exchange::parameter(ByteView name) const {
  const auto found = std::ranges::find(parts_.parameters, name, [](const auto& pair) { return ByteView(pair.first); });
  PH_ASSERT(found != parts_.parameters.end(), "a handler reads a segment that its route does not have");
  return found->second;
}

void Exchange::respond(Response response) {
  if (std::exchange(progress_, Progress::done) == Progress::none) writer_->respond(std::move(response));
}

void Exchange::respond(int status, std::string json) {
  Response response{.status = status, .body = std::move(json)};
  if (!response.body.empty()) response.fields.add("Content-Type", "application/json");
  respond(std::move(response));
}

void Exchange::begin(ByteView content_type) {
  begin(Response{.fields = {{"Content-Type", std::string(content_type)}}});
}

void Exchange::begin(Response head) {
  if (progress_ == Progress::done) return;  // after the timeout of the handler
  PH_ASSERT(progress_ == Progress::none, "a response begins once");
  progress_ = Progress::begun;
  head.fields.add("Cache-Control", "no-store");
  writer_->begin(std::move(head));
}

void Exchange::tunnel(port::Network& network, const port::Endpoint& server, ByteView first) {
  if (progress_ != Progress::none) return;
  progress_ = Progress::begun;
  writer_->tunnel(network, server, first);
}

void Exchange::abort() {
  if (progress_ == Progress::begun) writer_->abort();
  progress_ = Progress::done;
}

void Exchange::end() {
  if (progress_ == Progress::begun) writer_->end();
  progress_ = Progress::done;
}

}  // namespace ph::http
