# shellcheck shell=bash
# Puts the tools that tools/install.sh keeps outside of the tree first in PATH. Source it in the root of the tree.
# All checkouts of a user share them.
tools_cache=${XDG_CACHE_HOME:-$HOME/.cache}/posthouse
python_environment=$(cat .python-version tools/requirements.txt | sha256sum)
python_environment=$tools_cache/python-${python_environment:0:12}
# Tests that root runs start programs as other users, who must reach the C++ library and the interpreter.
toolchain=$tools_cache/toolchain
[ $EUID != 0 ] || toolchain=/opt/posthouse-toolchain
[[ $PATH == "$python_environment/bin:$toolchain/bin:"* ]] || export PATH=$python_environment/bin:$toolchain/bin:$PATH
