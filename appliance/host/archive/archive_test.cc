#include "host/archive/archive.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/mman.h>
#include <unistd.h>

#include <filesystem>
#include <map>

#include "host/archive/backup.h"
#include "host/archive/output_file.h"
#include "host/archive/records.h"
#include "host/archive/support.h"
#include "host/helper/descriptor.h"
#include "host/helper/durable_file.h"
#include "support/memory_store.h"

namespace ph::host {
namespace {

using testing::HasSubstr;
using testing::Not;

using Entries = std::map<std::string, std::string>;

std::string archive_of(const Entries& entries) {
  std::string out;
  ArchiveWriter writer("backup", [&out](std::string_view bytes) -> Result<> {
    out += bytes;
    return {};
  });
  for (const auto& [name, bytes] : entries) EXPECT_TRUE(writer.add(name, bytes));
  EXPECT_TRUE(writer.finish({{"node", "gw"}}));
  return out;
}

Result<Entries> read(const std::string& archive, std::string_view kind = "backup") {
  const Descriptor file(::memfd_create("archive", MFD_CLOEXEC));
  EXPECT_EQ(::pwrite(file.get(), archive.data(), archive.size(), 0), static_cast<ssize_t>(archive.size()));
  BodyReader body = BodyReader::of_file(file.get(), 1 << 30);
  Entries out;
  PH_TRY(read_archive(kind, body, [&out](const std::string& name, std::string bytes) -> Result<> {
    out[name] = std::move(bytes);
    return {};
  }));
  return out;
}

const Entries kEntries = {{"posthouse.toml", "[node]\n"}, {"empty", ""}, {"records/1", std::string(1000, '\0')}};

TEST(Archive, is_read_as_it_was_written) {
  const auto entries = read(archive_of(kEntries));
  ASSERT_TRUE(entries) << entries.error().to_string();
  EXPECT_EQ(*entries, kEntries);
}

TEST(Archive, truncations_changes_and_other_kinds_are_refused) {
  const std::string whole = archive_of(kEntries);
  for (size_t size = 0; size + 1024 < whole.size(); size += 97)
    EXPECT_EQ(read(whole.substr(0, size)).error().code, archive_errors::damaged) << size;
  std::string changed = whole;
  changed[changed.find("[node]")] = '(';
  EXPECT_THAT(read(changed).error().to_string(), HasSubstr("posthouse.toml was changed"));
  EXPECT_EQ(read(whole, "support").error().code, archive_errors::foreign);
}

TEST(BackupRecords, pages_contain_access_data_and_retained_messages) {
  test::MemoryStore store;
  port::WriteBatch batch;
  for (const char* key : {"a/agent", "m/q/queue", "m/s/session", "n/id", "s/spool"}) batch.put(key, "no");
  const std::string large(3 << 20, 'x');
  for (const char* key : {"m/r/t1", "m/r/t2", "x/a/rule", "x/u/ann"}) batch.put(key, large);
  ASSERT_TRUE(store.write(batch, true));
  Entries found;
  std::string from;
  int pages = 0;
  do {
    const auto read = read_records(store, from);
    ASSERT_TRUE(read);
    const auto page = decode_records_page(encode(*read));
    ASSERT_TRUE(page);
    found["page " + std::to_string(++pages)] = page->records.substr(1, 8);
    from = page->next;
  } while (!from.empty());
  EXPECT_EQ(found, (Entries{{"page 1", "x/a/rule"},
                            {"page 2", "x/u/ann" + found["page 2"].substr(7)},
                            {"page 3", "m/r/t1" + found["page 3"].substr(6)},
                            {"page 4", "m/r/t2" + found["page 4"].substr(6)}}));
}

TEST(BackupRecords, a_restore_replaces_them_and_nothing_else) {
  std::string directory = testing::TempDir() + "restoreXXXXXX";
  ASSERT_TRUE(::mkdtemp(directory.data()));
  test::MemoryStore old, store;
  port::WriteBatch batch;
  batch.put("x/u/ann", "hash");
  batch.put("m/r/t", "message");
  ASSERT_TRUE(old.write(batch, true));
  port::WriteBatch present;
  for (const char* key : {"n/id", "s/spool", "x/u/ann", "x/u/eve", "m/r/other"}) present.put(key, "present");
  ASSERT_TRUE(store.write(present, true));
  ASSERT_TRUE(replace_records(store, directory)) << "nothing waits";
  std::filesystem::create_directory(directory + "/restore");
  ASSERT_TRUE(replace_file(directory + "/restore/1", read_records(old, "")->records, {}));
  ASSERT_TRUE(replace_records(store, directory));
  EXPECT_EQ(*store.get("x/u/ann"), "hash");
  EXPECT_EQ(*store.get("m/r/t"), "message");
  EXPECT_EQ(*store.get("x/u/eve"), std::nullopt);
  EXPECT_EQ(*store.get("m/r/other"), std::nullopt);
  EXPECT_EQ(*store.get("n/id"), "present");
  EXPECT_EQ(*store.get("s/spool"), "present");
  EXPECT_FALSE(std::filesystem::exists(directory + "/restore"));
  std::filesystem::remove_all(directory);
}

TEST(NodeFiles, a_path_cannot_leave_the_directory) {
  const NodeFiles files{.configuration = "x", .files = {{"tls/ca.crt", 0644, "pem"}}, .left_out = {}};
  const auto read = node_files_of(to_json(files));
  ASSERT_TRUE(read);
  EXPECT_EQ(read->files.front().path, "tls/ca.crt");
  for (const char* path : {"/etc/passwd", "../passwd", "tls/../../passwd", "", "tls//x", "./x"}) {
    NodeFiles wrong = files;
    wrong.files.front().path = path;
    EXPECT_FALSE(node_files_of(to_json(wrong))) << path;
  }
}

TEST(OutputFile, does_not_write_to_a_file_that_is_there_already) {
  std::string directory = testing::TempDir() + "outputXXXXXX";
  ASSERT_TRUE(::mkdtemp(directory.data()));
  const std::string path = directory + "/backup", other = directory + "/other";
  ASSERT_TRUE(replace_file(other, "old", {0644, ::getuid(), ::getgid()}));
  std::filesystem::create_hard_link(other, path + ".new");
  const auto output = OutputFile::open(path);
  ASSERT_TRUE(output);
  ASSERT_TRUE((*output)->write("secret"));
  ASSERT_TRUE((*output)->finish());
  EXPECT_EQ(*read_file(path, 10), "secret");
  EXPECT_EQ(rights_of(path).mode, 0600U);
  EXPECT_EQ(*read_file(other, 10), "old");
  std::filesystem::remove_all(directory);
}

TEST(Support, a_configuration_appears_without_secrets) {
  const std::string hash = "$7$1$" + std::string(16, 'A') + "$" + std::string(86, 'A') + "==";
  const std::string user = "[[broker.user]]\nusername = \"ann\"\npassword_hash = \"" + hash + "\"\n";
  const std::string valid =
      shown_configuration(settings::parse("[[listener]]\nbind = \"127.0.0.1:1883\"\n" + user, "gw"));
  EXPECT_THAT(valid, HasSubstr("username = \"ann\""));
  EXPECT_THAT(valid, Not(HasSubstr(hash)));
  const std::string broken =
      shown_configuration(settings::parse("[node]\nnme = 1\n[broker.jwt]\nsecret = \"topsecret\n", "gw"));
  EXPECT_THAT(broken, HasSubstr("nme"));
  EXPECT_THAT(broken, Not(HasSubstr("topsecret")));
  EXPECT_EQ(without_quotes("a \"b\" c \"d"), "a \"...\" c \"...");
}

}  // namespace
}  // namespace ph::host
