<?php
// Runs a scenario of libraries_test.go: php libraries.php LIBRARY URL URL URL

require 'Illuminate/autoload.php';

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Container\Container;
use Illuminate\Http\Exceptions\ThrottleRequestsException;
use Illuminate\Http\{Request, Response};
use Illuminate\Redis\RedisManager;
use Illuminate\Routing\Middleware\{ThrottleRequests, ThrottleRequestsWithRedis};
use Illuminate\Routing\Route;

$name = $argv[1];
$urls = array_slice($argv, 2);

// An application binds the name "throttle" to one of these two classes.
$middlewares = array_map(function ($url) use ($name) {
    // Laravel 8 does not pass the user name of a URL to phpredis.
    ['host' => $host, 'port' => $port, 'user' => $user, 'pass' => $password] = parse_url($url);
    $config = ['host' => $host, 'port' => $port, 'password' => [$user, $password]];

    $redis = new RedisManager(new Container, 'phpredis', ['default' => $config]);
    $limiter = new RateLimiter(new Repository(new RedisStore($redis)));
    return match ($name) {
        'laravel-throttle' => new ThrottleRequests($limiter),
        'laravel-throttle-with-redis' => new ThrottleRequestsWithRedis($limiter, $redis),
    };
}, $urls);

$request = Request::create('/login');
$request->setRouteResolver(fn () => new Route('GET', '/login', []));

$words = [];
for ($i = 0; $i < 9; $i++) {
    try {
        $middlewares[$i % count($urls)]->handle($request, fn () => new Response, 5, 60, $name);
        $words[] = 'admitted';
    } catch (ThrottleRequestsException) {
        $words[] = 'limited';
    }
}
echo implode(' ', $words), "\n";
