// Follows the settings of the guide. apps.py says what it prints.
for ($n = 0; $n < 1000000; $n++) {
    try {
        $client ??= connect();
        if ($client->rPush($argv[1], $n) === false) throw new RedisException($client->getLastError());
        echo "ok $n\n";
    } catch (RedisException $error) {
        echo "error $n ", strtr($error->getMessage(), "\n", ' '), "\n";
        $client = null;
    }
    usleep(20000);
}
