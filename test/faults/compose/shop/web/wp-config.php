<?php
define('DB_HOST', getenv('DB_HOST'));
define('DB_NAME', 'wordpress');
define('DB_USER', 'wordpress');
define('DB_PASSWORD', getenv('DB_PASSWORD'));
define('DB_CHARSET', 'utf8mb4');
$table_prefix = 'wp_';

$scheme = $_SERVER['HTTP_X_FORWARDED_PROTO'] ?? 'http';
if ($scheme === 'https') $_SERVER['HTTPS'] = 'on';
define('WP_HOME', "$scheme://{$_SERVER['HTTP_HOST']}");
define('WP_SITEURL', WP_HOME);
define('UPLOADS', 'uploads');

// The site makes no requests of its own.
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);

if (!defined('ABSPATH')) define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
