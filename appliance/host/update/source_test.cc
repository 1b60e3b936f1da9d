#include "host/update/source.h"

#include "host/update/feed.h"
#include "io/clock.h"
#include "support/test_machine.h"
#include "support/update_server.h"

namespace ph::update {
namespace {

std::string read_all(UpdateSource& source) {
  std::string out, piece(30'000, '\0');
  for (;;) {
    const auto count = source.read(piece);
    EXPECT_TRUE(count) << count.error().to_string();
    if (!count || *count == 0) return out;
    out.append(piece, 0, *count);
  }
}

TEST(Download, continues_where_the_connection_ended) {
  const std::string body = noise(500'000, 1);
  UpdateServer server(body, 300'000, true);
  const auto source = UpdateSource::open(server.address());
  EXPECT_TRUE(read_all(**source) == body);
  EXPECT_EQ(server.begins(), (std::vector<size_t>{0, 300'000}));
}

TEST(Download, works_with_a_server_that_has_no_ranges) {
  const std::string body = noise(500'000, 1);
  UpdateServer server(body, 200'000, false);
  const auto source = UpdateSource::open(server.address());
  EXPECT_TRUE(read_all(**source) == body);
}

TEST(Download, does_not_transfer_what_is_skipped) {
  const std::string body = noise(500'000, 1);
  UpdateServer server(body, 500'000, true);
  const auto source = UpdateSource::open(server.address());
  std::string start(1000, '\0');
  ASSERT_TRUE((*source)->read(start));
  ASSERT_TRUE((*source)->skip(400'000));
  EXPECT_TRUE(read_all(**source) == body.substr(401'000));
  EXPECT_EQ(server.begins(), (std::vector<size_t>{0, 401'000}));
}

TEST(Download, of_many_ranges_continues_where_the_connection_ended) {
  const std::string body = noise(500'000, 1);
  UpdateServer server(body, 60'000, true);
  std::vector<Range> ranges{{7, 100'000}};
  for (uint64_t i = 0; i < 300; ++i) ranges.push_back({200'000 + i * 1000, 10});
  std::string expected;
  for (const Range& range : ranges) expected += body.substr(range.offset, range.bytes);
  const auto source = UpdateSource::open(server.address());
  (*source)->select(ranges);
  EXPECT_TRUE(read_all(**source) == expected);
  EXPECT_EQ(server.begins().size(), ranges.size() + 1);
}

TEST(Download, fails_at_once_without_a_server) {
  std::string piece(10, '\0');
  const auto source = UpdateSource::open("http://127.0.0.1:9/x.update");
  EXPECT_EQ((*source)->read(piece).error().code, source_errors::failed);
}

TEST(Download, takes_proxy_and_certificates_from_the_settings) {
  const io::TemporaryDirectory files;
  ::setenv("PH_TEST_PROXY", "own", 1);
  io::write_file(files / "x", "# written by posthouse\nhttps_proxy=http://proxy:3128\nPH_TEST_PROXY=other\n\n=x\n");
  const std::vector<std::string> variables = download_environment(files / "x");
  const auto count = [&](const char* text) { return std::count(variables.begin(), variables.end(), text); };
  EXPECT_EQ(count("https_proxy=http://proxy:3128"), 1);
  EXPECT_EQ(count("PH_TEST_PROXY=own"), 1);
  EXPECT_EQ(count("PH_TEST_PROXY=other") + count("=x") + count("") + count("# written by posthouse"), 0);
}

TEST(Feed, keeps_the_rate) {
  const io::TemporaryDirectory files;
  io::write_file(files / "x", noise(300'000, 1));
  const auto source = UpdateSource::open(files / "x");
  const Instant begin = io::steady_now();
  const auto feed = Feed::start("header", source->get(), 1'000'000);
  ASSERT_TRUE(feed);
  std::string got, piece(10'000, '\0');
  for (ssize_t count = 0; (count = ::read((*feed)->descriptor(), piece.data(), piece.size())) > 0;)
    got.append(piece, 0, static_cast<size_t>(count));
  EXPECT_TRUE(got == "header" + noise(300'000, 1));
  EXPECT_GE(io::steady_now() - begin, 290ms);
  EXPECT_TRUE((*feed)->finish());
}

}  // namespace
}  // namespace ph::update
