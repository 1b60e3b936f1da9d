#include "host/update/client.h"

#include <fmt/core.h>

#include "base/base64.h"
#include "codec/json/read.h"
#include "host/update/feed.h"
#include "host/update/install.h"
#include "host/update/small_file.h"
#include "host/update/source.h"

namespace ph::update {
namespace {

host::HelperAnswer refused(const Error& error) {
  const bool invalid = error.code == file_errors::not_an_update || error.code == file_errors::bad_manifest;
  return {invalid ? 2 : 1, error.to_string(), {{"schema", 1}, {"code", error.code.name()}, {"message", error.detail}}};
}

bool has_code(const host::HelperAnswer& answer, ErrorCode code) {
  return text_field(answer.document, "code") == code.name();
}

/// Reads exactly the header, whereas a transfer without an end would run ahead by its buffers.
Result<UpdateHeader> select_header(UpdateSource& source) {
  uint64_t position = 0;
  return read_header([&](std::span<char> into) -> Result<size_t> {
    source.select({{position, into.size()}});
    PH_TRY(read_exactly([&](std::span<char> rest) { return source.read(rest); }, into));
    position += into.size();
    return into.size();
  });
}

Result<Copies> copies_of(const host::HelperAnswer& plan, const Manifest& update) {
  const std::string bytes = security::base64_decode(text_field(plan.document, "copies")).value_or("");
  ByteView rest = bytes;
  const auto read = [&](std::span<char> into) -> Result<size_t> {
    const size_t count = rest.copy(into.data(), into.size());
    rest.remove_prefix(count);
    return count;
  };
  return read_copies(read, update);
}

/// Sends an update whose start has been read. With `search`, the helper looks for blocks in the running version.
Result<host::HelperAnswer> send_rest(const host::HelperActions& actions, UpdateSource& source, UpdateStart start,
                                     bool search, const SendOptions& options) {
  const UpdateHeader& header = start.header;
  PH_ASSIGN(auto feed, Feed::start(header.bytes, nullptr, 0));
  const host::HelperAnswer plan = host::perform(
      actions, "image-plan", {{"allow_downgrade", options.allow_downgrade}, {"search", search}}, feed->descriptor());
  if (plan.exit != 0 || plan.document.at("running").get_bool()) return plan;
  if (!start.base_hash.empty() && start.base_hash != text_field(plan.document, "running_hash"))
    return fail(install_errors::other_base,
                "this small update was made from another build than the running one; send the whole update");

  const auto resume = plan.document.at("resume_bytes").to_number<uint64_t>();
  if (search) {
    PH_ASSIGN(start.copies, copies_of(plan, header.manifest));
  }
  std::vector<Range> ranges = missing_ranges(header, start.copies, resume);
  const uint64_t needed = bytes_in(ranges);
  host::print_progress(fmt::format("transferring {:.1f} MB of {:.1f} MB", static_cast<double>(needed) / 1e6,
                                   static_cast<double>(header.manifest.payload_bytes()) / 1e6));
  if (search)
    source.select(std::move(ranges));
  else
    PH_TRY(source.skip(bytes_in(missing_ranges(header, start.copies)) - needed));
  PH_ASSIGN(feed, Feed::start(header.bytes + encode_copies(start.copies), &source, options.rate));
  host::HelperAnswer answer = host::perform(
      actions, "image-update",
      {{"allow_downgrade", options.allow_downgrade}, {"resume_bytes", resume}, {"reboot", options.reboot}},
      feed->descriptor());
  // A failed source ends the body early. Its error is the cause of the helper's error.
  if (auto sent = feed->finish(); !sent && answer.exit != 0) return std::unexpected(sent.error());
  if (answer.exit == 0) answer.document["transferred_bytes"] = needed;
  if (!start.base_hash.empty() && has_code(answer, install_errors::damaged))
    answer.text += "; the small update or the running version is damaged, so send the whole update";
  return answer;
}

/// Transfers only the blocks that the running version lacks. Returns nullopt if the file must be read in order.
std::optional<host::HelperAnswer> send_missing(const host::HelperActions& actions, UpdateSource& source,
                                               const SendOptions& options) {
  auto header = select_header(source);
  if (!header && header.error().code == source_errors::failed) return refused(header.error());
  if (!header || !header->manifest.has_index()) return std::nullopt;
  const auto sent = send_rest(actions, source, {.header = std::move(*header)}, true, options);
  const host::HelperAnswer answer = sent ? *sent : refused(sent.error());
  if (!has_code(answer, install_errors::damaged) && !has_code(answer, source_errors::no_ranges)) return answer;
  host::print_progress(answer.text + "; continuing with the whole update");
  return std::nullopt;
}

}  // namespace

host::HelperAnswer send_update(const host::HelperActions& actions, const std::string& place,
                               const SendOptions& options) {
  auto source = UpdateSource::open(place);
  if (source && (*source)->can_select()) {
    if (auto answer = send_missing(actions, **source, options)) return std::move(*answer);
    source = UpdateSource::open(place);
  }
  if (!source) return refused(source.error());
  auto start = read_start([&](std::span<char> into) { return (*source)->read(into); });
  if (!start) return refused(start.error());
  const auto sent = send_rest(actions, **source, std::move(*start), false, options);
  return sent ? *sent : refused(sent.error());
}

}  // namespace ph::update
