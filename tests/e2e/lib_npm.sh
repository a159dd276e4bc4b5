# shellcheck shell=sh disable=SC2154 # T comes from lib.sh
# The packages of a folder's package-lock.json. They are installed once for each version of that file, into .cache/.
# shellcheck disable=SC2120 # the folder is optional
has_npm_modules() { # [FOLDER], or else tests/e2e; sets node_modules, or says why the client is skipped
    npm_folder=${1:-tests/e2e}
    npm_home=$PWD/.cache/npm-e2e-$(cksum <"$npm_folder/package-lock.json" | cut -d ' ' -f 1)
    # shellcheck disable=SC2034 # for the tests
    node_modules=$npm_home/node_modules
    command -v node >/dev/null || { echo "skipped: the client from npm, no node here"; return 1; }
    mkdir -p "$npm_home" && (flock 7 && npm_install_once) 7<"$npm_home" >"$T/npm.out" 2>&1 && return
    echo "skipped: the client from npm, npm cannot install: $(grep -m 1 . "$T/npm.out" | cut -c 1-120)"
    return 1
}
npm_install_once() {
    [ ! -e "$npm_home/installed" ] || return 0
    cp "$npm_folder/package.json" "$npm_folder/package-lock.json" "$npm_home" && cd "$npm_home" &&
        timeout 200 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts && : >installed
}
