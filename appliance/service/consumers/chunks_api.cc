#include "service/consumers/chunks_api.h"

#include <fmt/core.h>

#include <boost/json.hpp>

#include "base/log.h"
#include "codec/http/byte_range.h"
#include "service/admin/access_api.h"
#include "service/admin/columns.h"
#include "service/admin/list_page.h"
#include "service/admin/query_number.h"
#include "store/chunk/context_place.h"

namespace ph::consumers {
namespace {

using chunk::CommittedChunk;
using chunk::CommittedChunks;

constexpr size_t kDownloadPieceBytes = 256UL * 1024;

constexpr admin::Column<CommittedChunk> kClosedChunkColumns[] = {
    {"name", "string", "Name of the file.", PH_VALUE(row.file)},
    {"bytes", "integer", "Size.", PH_VALUE(row.bytes)},
    {"written_at", "string", "Last change.", PH_VALUE(row.written_at)},
};

Result<std::string> closed_chunks_page(const chunk::CategoryPlace& place, chunk::ChunkName first, size_t limit) {
  PH_ASSIGN(const auto chunks, CommittedChunks::open(place));
  const size_t wanted = limit + admin::kRowsMax;  // retention may delete the first ones meanwhile
  PH_ASSIGN(const std::vector<std::string> files, chunks.files_from(first, wanted));
  boost::json::array rows;
  boost::json::object meta{{"limit", limit}, {"hasnext", false}};
  for (const std::string& file : files) {
    PH_ASSIGN(const auto found, chunks.find(file));
    if (!found || !found->closed) continue;
    if (rows.size() == limit) {
      meta["hasnext"] = true;
      meta["cursor"] = http::percent_encode(rows.back().at("name").get_string());
      break;
    }
    rows.push_back(admin::row_json(kClosedChunkColumns, *found));
  }
  return admin::json_text(boost::json::object{{"data", std::move(rows)}, {"meta", std::move(meta)}});
}

Result<> list_chunks(const Context& context, const http::ExchangePtr& exchange) {
  PH_ASSIGN(const chunk::CategoryPlace place, context.place_of(*exchange));
  const auto limit = admin::query_number(exchange->query(), "limit", admin::kRowsDefault, 1, admin::kRowsMax);
  if (!limit) return fail(errors::bad_request, "limit is a number from 1 to 10000");
  chunk::ChunkName first;
  if (const std::string* const cursor = exchange->query().find("cursor")) {
    const auto name = chunk::parse_file_name(place.category, *cursor);
    if (!name) return fail(errors::bad_request, "cursor is the name of a chunk of this category");
    first = chunk::next_name(*name, 0);
  }
  context.run<std::string>(
      exchange->caller().name, [place, first, rows = *limit] { return closed_chunks_page(place, first, rows); },
      [exchange](Result<std::string> page) {
        page ? exchange->respond(200, std::move(*page)) : refuse(*exchange, page.error());
      });
  return {};
}

Result<CommittedChunk> find_closed(const CommittedChunks& chunks, const std::string& file) {
  PH_ASSIGN(auto found, chunks.find(file));
  if (!found) return fail(chunk::consumer_errors::not_found, "no such chunk: " + file);
  if (!found->closed) return fail(errors::conflict, "the chunk " + file + " is still open");
  return std::move(*found);
}

/// Reads one chunk in pieces, on the thread for files. It opens the file for each piece, as ChunkReader does.
class Download {
 public:
  Download(chunk::CategoryPlace place, std::string file, std::string range)
      : place_(std::move(place)), file_(std::move(file)), range_field_(std::move(range)) {}

  Result<Piece> next() {
    PH_ASSIGN(const auto chunks, CommittedChunks::open(place_));
    PH_ASSIGN(const CommittedChunk found, find_closed(chunks, file_));
    Piece out;
    if (!left_) out.head = begin(found.bytes);
    PH_ASSIGN(const auto file, chunks.read(found));
    out.bytes.resize(std::min<uint64_t>(kDownloadPieceBytes, left_->last - left_->first));
    PH_ASSIGN(const size_t got, file->read_at(left_->first, out.bytes.data(), out.bytes.size()));
    if (got < out.bytes.size()) return fail(port::file_errors::failed, file_ + " was truncated while it was read");
    left_->first += got;
    if (left_->first == left_->last) out.then = Piece::Then::end;
    return out;
  }

 private:
  http::Response begin(uint64_t size) {
    const std::optional<http::ByteRange> asked = http::parse_byte_range(range_field_, size);
    left_ = asked.value_or(http::ByteRange{0, size});
    http::Response out{.fields = {{"Content-Type", "application/octet-stream"}, {"Accept-Ranges", "bytes"}}};
    if (!asked) return out;
    const bool empty = asked->first == asked->last;
    out.status = empty ? 416 : 206;
    out.fields.add("Content-Range", empty ? fmt::format("bytes */{}", size)
                                          : fmt::format("bytes {}-{}/{}", asked->first, asked->last - 1, size));
    return out;
  }

  const chunk::CategoryPlace place_;
  const std::string file_;
  const std::string range_field_;
  std::optional<http::ByteRange> left_;
};

Result<> download_chunk(const Context& context, Streams& streams, const http::ExchangePtr& exchange) {
  PH_ASSIGN(chunk::CategoryPlace place, context.place_of(*exchange));
  PH_TRY(streams.check_room(*exchange));
  const auto download = std::make_shared<Download>(std::move(place), exchange->parameter("chunk"),
                                                   std::string(exchange->request().fields.single("Range")));
  streams.begin(exchange, [&context, download, caller = exchange->caller().name](auto done) {
    context.run<Piece>(caller, [download] { return download->next(); }, std::move(done));
  });
  return {};
}

Result<> remove_closed(const chunk::CategoryPlace& place, const std::string& file,
                       const std::optional<chunk::Position>& needed) {
  PH_ASSIGN(const auto chunks, CommittedChunks::open(place));
  PH_ASSIGN(const CommittedChunk found, find_closed(chunks, file));
  if (needed && found.bytes > 0 && found.end() > *needed)
    return fail(errors::conflict, "a named consumer has not confirmed " + file + "; see `posthouse events consumers`");
  PH_TRY(chunks.remove(found));
  (void)place.files.unlink(chunk::context_path(place.context_directory, place.category, file));  // or the sweep does
  return {};
}

Result<> delete_chunk(const Context& context, const http::ExchangePtr& exchange) {
  PH_ASSIGN(const chunk::CategoryPlace place, context.place_of(*exchange));
  const auto needed = context.consumers.first_needed(place.category);
  context.run<void>(
      exchange->caller().name,
      [place, needed, file = exchange->parameter("chunk")] { return remove_closed(place, file, needed); },
      [&context, exchange](const Result<>& outcome) {
        if (!outcome) return refuse(*exchange, outcome.error());
        ++context.consumers.counters().deleted_chunks;
        log_debug("chunk_deleted", {{"file", exchange->parameter("chunk")}, {"caller", exchange->caller().name}});
        exchange->respond(204, "");
      });
  return {};
}

}  // namespace

void add_chunk_routes(http::Router& router, const Context& context, Streams& streams) {
  const std::string path = std::string(kEventsPath) + "/{category}/chunks";
  router.add({"GET",
              path,
              http::Role::consumer,
              refusing([&context](const http::ExchangePtr& e) { return list_chunks(context, e); }),
              {.summary = "Lists the closed chunks of a category, oldest first.",
               .query = {{"limit", "integer", "Maximum number of rows; default: 100."},
                         {"cursor", "string", "Name of a chunk; the list begins behind it."}},
               .response = admin::fields_of(kClosedChunkColumns),
               .shape = http::Shape::page}});
  router.add(
      {"GET",
       path + "/{chunk}",
       http::Role::consumer,
       refusing([&context, &streams](const http::ExchangePtr& e) { return download_chunk(context, streams, e); }),
       {.summary = "Sends a closed chunk, or the part in the field Range.",
        .shape = http::Shape::text,
        .media = "application/octet-stream"}});
  router.add({"DELETE",
              path + "/{chunk}",
              http::Role::administrator,
              refusing([&context](const http::ExchangePtr& e) { return delete_chunk(context, e); }),
              {.summary = "Deletes a closed chunk, unless a named consumer needs it."}});
}

Result<std::string> chunks_text(std::string_view document) {
  return admin::table_text<kClosedChunkColumns>(
      document, {{"name", "chunk"}, {"bytes", "bytes"}, {"written_at", "written"}}, "no closed chunks");
}

}  // namespace ph::consumers
