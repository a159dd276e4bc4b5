// Follows the settings of the guide. apps.py says what it prints.
for ($n = 0; $n < 1000000; $n++) {
    try {
        if (str_ends_with($argv[1], '-replica')) {
            $client->llen('redis-py');
            $used = $client->getConnection()->getCurrent();
            if ($used === $client->getConnection()->getMaster()) throw new Exception('it read from the master');
        } else {
            $client->rpush($argv[1], [$n]);
        }
        echo "ok $n\n";
    } catch (Exception $error) {
        echo "error $n ", strtr($error->getMessage(), "\n", ' '), "\n";
        $client = connect();
    }
    usleep(20000);
}
