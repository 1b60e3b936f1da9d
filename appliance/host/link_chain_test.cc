#include "host/link_chain.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

namespace ph::host {
namespace {

namespace fs = std::filesystem;

/// A directory as Kubernetes mounts it: file -> ..data/file, ..data -> ..1
class MountedFile : public testing::Test {
 protected:
  MountedFile() {
    EXPECT_NE(::mkdtemp(root_.data()), nullptr);
    for (const char* name : {"..1", "..2"}) {
      fs::create_directory(at(name));
      std::ofstream(at(name) + "/file") << name;
    }
    point("..data", "..1");
    point("file", "..data/file");
  }
  ~MountedFile() override { fs::remove_all(root_); }

  std::string at(const std::string& name) const { return root_ + "/" + name; }
  void point(const std::string& link, const std::string& target) const {
    fs::create_symlink(target, at("new"));
    fs::rename(at("new"), at(link));
  }

 private:
  std::string root_ = (fs::temp_directory_path() / "posthouse-links-XXXXXX").string();
};

TEST_F(MountedFile, a_new_target_counts_once) {
  LinkChain chain(at("file"));
  EXPECT_FALSE(chain.replaced());
  point("..data", "..2");
  EXPECT_TRUE(chain.replaced());
  EXPECT_FALSE(chain.replaced());
  point("file", at("..2/../..1/file"));
  EXPECT_TRUE(chain.replaced());
}

TEST_F(MountedFile, edits_do_not_count) {
  LinkChain chain(at("file"));
  std::ofstream(at("file")) << "in place";
  EXPECT_FALSE(chain.replaced());
  for (const char* name : {"..1/file", "file"}) {  // the second one replaces the link, as `sed -i` does
    std::ofstream(at("saved")) << "by renaming";
    fs::rename(at("saved"), at(name));
    EXPECT_FALSE(chain.replaced()) << name;
  }
}

TEST_F(MountedFile, a_link_counts_when_it_leads_to_a_file_again) {
  LinkChain chain(at("file"));
  fs::remove(at("..data"));
  EXPECT_FALSE(chain.replaced());
  for (const char* target : {"..missing", "..data"}) {
    point("..data", target);
    EXPECT_FALSE(chain.replaced()) << target;
  }
  point("..data", "..2");
  EXPECT_TRUE(chain.replaced());
}

}  // namespace
}  // namespace ph::host
