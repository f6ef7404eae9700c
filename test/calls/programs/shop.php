<?php
// PHP-FPM runs this for each request. It uses PDO for PostgreSQL, mysqli as WordPress does, and phpredis.
$secret = getenv('SECRET');
$id = (int) basename(parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH));

$postgres = new PDO('pgsql:host=127.0.0.1;dbname=postgres;port=' . getenv('POSTGRES'), 'shop', getenv('PASSWORD'));
$postgres->prepare('SELECT name FROM php WHERE id = ? OR name = ?')->execute([$id, $secret]);

$maria = new mysqli('127.0.0.1', 'shop', getenv('PASSWORD'), 'shop', (int) getenv('MARIADB'));
$maria->query("SELECT name FROM php WHERE id = $id OR name = '" . $maria->real_escape_string($secret) . "'");
$maria->execute_query('UPDATE php SET name = ? WHERE id = ?', [$secret, $id]);
$maria->query('CALL report()');
while ($maria->next_result()) $maria->store_result();

$redis = new Redis();
$redis->connect('127.0.0.1', (int) getenv('REDIS'));
$redis->auth(getenv('PASSWORD'));
$redis->pipeline()->set($secret, $secret)->get($secret)->exec();

try {
    if ($id === 0) $postgres->prepare('INSERT INTO php VALUES (1, ?)')->execute([$secret]);
    echo $secret;
} catch (PDOException) {
    http_response_code(500);
}
