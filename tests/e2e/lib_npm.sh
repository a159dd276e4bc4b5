# shellcheck shell=sh disable=SC2154 # T comes from lib.sh
# The packages of tests/e2e/package-lock.json. They are installed once for each version of that file, into .cache/.
has_npm_modules() { # sets node_modules, or says why the client is skipped
    npm_home=$PWD/.cache/npm-e2e-$(cksum <tests/e2e/package-lock.json | cut -d ' ' -f 1)
    # shellcheck disable=SC2034 # for the tests
    node_modules=$npm_home/node_modules
    command -v node >/dev/null || { echo "skipped: the client from npm, no node here"; return 1; }
    mkdir -p "$npm_home" && (flock 7 && npm_install_once) 7<"$npm_home" >"$T/npm.out" 2>&1 && return
    echo "skipped: the client from npm, npm cannot install: $(grep -m 1 . "$T/npm.out" | cut -c 1-120)"
    return 1
}
npm_install_once() {
    [ ! -e "$npm_home/installed" ] || return 0
    cp tests/e2e/package.json tests/e2e/package-lock.json "$npm_home" && cd "$npm_home" &&
        timeout 60 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts && : >installed
}
