#include "core/http_output/body_size.h"

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "core/http_output/index_name.h"
#include "core/http_output/outgoing.h"

namespace ph::post {
namespace {

std::string repeated(const std::string& text, uint64_t count) {
  std::string out;
  for (; count > 0; --count) out += text;
  return out;
}

/// Returns texts that grow in some encoding.
std::string any_text(Random& random) {
  static const std::vector<std::string> kParts = {"", "a", "\"", "\\", "\t", "\xFF", "ü", "{\"a\":-1}"};
  const std::string first = repeated(kParts[random.below(kParts.size())], random.below(60));
  return first + repeated(kParts[random.below(kParts.size())], random.below(3));
}

Entry any_entry(Random& random) {
  Entry out;
  event::Block& block = out.block;
  block.category = "c" + any_text(random);
  block.id = {random.node_id(), StreamId{UINT64_MAX}, UINT64_MAX / 2, UINT64_MAX};
  block.hops = {"s" + any_text(random)};
  block.node_name = any_text(random);
  block.file = any_text(random);
  if (random.chance(0.3)) {
    block.kind = event::BlockKind::message;
    block.topic = any_text(random);
    block.properties = repeated(std::string("\x26\0\1a\0\1\"", 7), random.below(20));
    block.events = 1;
    block.payload = out.text = Slice(any_text(random) + "\n");
    return out;
  }
  const auto table = std::make_shared<event::LineTable>();
  std::string lines;
  for (block.events = 0; block.events == 0 || random.chance(0.8); ++block.events) {
    const std::string numbers = R"({"severity":"x","body":[)" + repeated("-1,", random.below(200)) + "0]}";
    const std::string line = (random.chance(0.2) ? numbers : any_text(random)) + "\n";
    std::string fields;
    for (const char* name : {"stream", "pod", "host", "peer", "severity"})
      event::put_field(fields, name, any_text(random));
    table->add(line.size(), line.size(), {1'700'000'000'123'456'789, fields});
    lines += line;
  }
  block.table = table;
  block.payload = out.text = Slice(std::move(lines));
  return out;
}

size_t real_size(const Request& request, const BodyOptions& options, const std::function<bool()>& replaces) {
  std::vector<Group> groups = groups_of(request, options);
  for (Group& group : groups)
    for (Outgoing& one : group.events) one.replaced = replaces();
  std::string body;
  append_body(body, request, groups, options, true);
  return body.size();
}

TEST(BodySize, is_an_upper_bound_for_each_format) {
  Random random(1);
  for (int round = 0; round < 4000; ++round) {
    BodyOptions options{.format = static_cast<Format>(round % 4), .site = "here"};
    options.envelopes = options.format != Format::otlp && random.chance(0.5);
    if (random.chance(0.5)) options.fields = {"stream", "pod", "host"};
    if (options.format == Format::loki) options.labels = {{"env", any_text(random)}};
    Batch batch;
    batch.id = std::string(32, 'a');
    while (batch.entries.empty() || random.chance(0.4)) batch.entries.push_back(any_entry(random));
    const Request request = requests_of(batch).front();
    size_t sum = 0;
    for (const Piece& piece : request.pieces) sum += body_size({&piece, 1}, options);
    const size_t bound = body_size(request.pieces, options);
    ASSERT_LE(real_size(request, options, [&] { return random.chance(0.9); }), bound) << round;
    ASSERT_LE(bound, sum) << round;
    std::vector<Piece> singles;
    for_each_event(request, [&](const Piece& one) { singles.push_back(one); });
    ASSERT_EQ(body_size(singles, options), bound) << round;
  }
}

TEST(BodySize, grows_by_the_escapes_of_each_byte_at_each_length) {
  const auto size_of_line = [](const std::string& line) {
    Entry entry;
    entry.block.kind = event::BlockKind::lines;
    entry.block.payload = entry.text = Slice(line + "\n");
    const Piece piece{&entry, 0, entry.text.size(), 1};
    return body_size({&piece, 1}, {.format = Format::elasticsearch});
  };
  const std::vector<std::pair<std::string, size_t>> encoded = {{"a", 1},    {"\"", 2},   {"\\", 2},
                                                               {"\x01", 6}, {"\x7F", 1}, {"ü", 2}};
  for (const auto& [text, size] : encoded)
    for (size_t count = 0; count < 1100; ++count)
      ASSERT_EQ(size_of_line(repeated(text, count)), size_of_line("") + count * size) << text << " " << count;
  for (size_t count = 0; count < 700; ++count) {
    const std::string before(count, 'a');
    ASSERT_EQ(size_of_line(before + "😀"), size_of_line(before) + 4) << count;
    for (const char* wrong : {"\x80", "\xF0\x9F\x98", "😀\x80"})
      ASSERT_GT(size_of_line(before + wrong), size_of_line(before) + count / 3 + 5) << "as base64, " << count;
  }
}

TEST(BodySize, of_ordinary_lines_wastes_less_than_half_of_a_request) {
  Batch batch;
  batch.id = std::string(32, 'a');
  Entry& entry = batch.entries.emplace_back();
  entry.block.category = "web";
  entry.block.id = {Random(1).node_id(), StreamId{UINT64_MAX}, 1 << 20, 1 << 21};
  entry.block.accepted_at = from_unix_ms(1'700'000'000'000);
  entry.block.hops = {"edge"};
  entry.block.events = 1000;
  entry.block.payload = entry.text = Slice(repeated(std::string(80, 'x') + "\n", 1000));
  const Request request = requests_of(batch).front();
  for (const Format format : {Format::lines, Format::loki, Format::elasticsearch, Format::otlp})
    for (const bool envelopes : {false, format != Format::otlp}) {
      const BodyOptions options{.format = format, .site = "here", .envelopes = envelopes};
      EXPECT_LT(body_size(request.pieces, options), 2 * real_size(request, options, [] { return false; }));
    }
}

TEST(IndexName, has_no_capitals_and_no_reserved_characters) {
  EXPECT_EQ(index_name("nginx_access.v2-1"), "nginx_access.v2-1");
  EXPECT_EQ(index_name("NetworkManager"), "networkmanager");
  EXPECT_EQ(index_name("a b/c\\d*e?f\"g<h>i|j,k#l:m\xFF"), "a_b_c_d_e_f_g_h_i_j_k_l_m_");
  EXPECT_EQ(index_name("ÜbergÄnge ЗАКАЗЫЁ ΔΩ 注文 Ł"), "übergänge_заказыё_δω_注文__");
  for (const std::string first : {"_", "-", "+", "."}) EXPECT_EQ(index_name(first + "a"), "x" + first + "a");
  EXPECT_EQ(index_name("a" + repeated("ü", 200)), "a" + repeated("ü", 79));
}

}  // namespace
}  // namespace ph::post
