# shellcheck shell=bash
# Puts the tools that tools/install.sh keeps in the user's cache first in PATH. Source it in the root of the tree.
# Checkouts with the same versions share one Python environment.
tools_cache=${XDG_CACHE_HOME:-$HOME/.cache}/posthouse
python_environment=$(cat .python-version tools/requirements.txt | sha256sum)
python_environment=$tools_cache/python-${python_environment:0:12}
[[ $PATH == "$python_environment/bin:"* ]] || export PATH=$python_environment/bin:$PATH
