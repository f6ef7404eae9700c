/**
 * Builds Debian's Django, WordPress and MariaDB as container images into the cache. None has an SDK. Both sites have the
 * pages `/customers/NAME`, which reads a table, `/report`, whose query is slow, and `/compute`, whose code is slow.
 */
import { dirname, join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { buildInCache } from "./debian-tree.ts";
import { imageTools } from "./image-files.ts";

export const SLOW_SECONDS = 4;

/** The packages are only unpacked, so the files add what their set-up would. */
const SCRIPT = `PATH=$1:$PATH
mmdebstrap --quiet --variant=extract --include="$2,coreutils,dash" bookworm root
rm -rf root/usr/share/doc root/usr/share/man root/usr/share/locale
echo 'root:x:0:0::/root:/bin/sh' >root/etc/passwd
mkdir -p -m 1777 root/tmp
shift 2
while [ $# -gt 0 ]; do
  rm -f "root$1" && mkdir -p "$(dirname "root$1")" && printf '%s\\n' "$2" >"root$1"
  shift 2
done
umoci init --layout image
umoci new --image image:app
umoci insert --image image:app root /
umoci config --image image:app --config.cmd /bin/sh --config.cmd /start --config.env PATH=/usr/sbin:/usr/bin:/bin
rm -r root`;

/** Resolves with the source for `blixard image import`. */
async function build(name: string, packages: string, files: Readonly<Record<string, string>>): Promise<string> {
  const args = [dirname(findTool("umoci", imageTools.tools)), packages, ...Object.entries(files).flat()];
  return `oci:${join(await buildInCache(name, SCRIPT, args), "image")}:app`;
}

const DJANGO_SITE = `import os, time
import django
from django.conf import settings

database = {"NAME": "postgres", "USER": "postgres", "HOST": os.environ["DB_HOST"], "PASSWORD": os.environ["DB_PASSWORD"]}
settings.configure(
    ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test", USE_TZ=False, TIME_ZONE=None,
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "CONN_MAX_AGE": None, **database}},
)
django.setup()
from django.core.wsgi import get_wsgi_application
from django.db import connection, models
from django.http import HttpResponse
from django.urls import path

class Customer(models.Model):
    name = models.TextField()
    class Meta:
        app_label, db_table = "shop", "customers"

def customers(request, name):
    return HttpResponse(f"{Customer.objects.filter(name=request.GET.get('name', name)).count()} found")

def report(request):
    connection.cursor().execute("SELECT pg_sleep(%s)", [${SLOW_SECONDS}])
    return HttpResponse("reported")

def compute(request):
    time.sleep(${SLOW_SECONDS})
    return customers(request, "nobody")

connection.cursor().execute("CREATE TABLE IF NOT EXISTS customers (id serial PRIMARY KEY, name text)")
connection.close()
urlpatterns = [path("customers/<name>", customers), path("report", report), path("compute", compute)]
application = get_wsgi_application()`;

export function buildDjangoImage(): Promise<string> {
  return build("django", "python3-django,python3-psycopg2,python3-gunicorn", {
    "/app/shop.py": DJANGO_SITE,
    "/start": "cd /app && exec python3 -m gunicorn --bind 0.0.0.0:8000 --threads 4 --timeout 300 shop",
  });
}

const WORDPRESS_SETTINGS = `<?php
define('DB_NAME', 'shop');
define('DB_USER', 'shop');
define('DB_PASSWORD', getenv('DB_PASSWORD'));
define('DB_HOST', getenv('DB_HOST'));
define('WP_HOME', 'http://wordpress.test');
define('WP_SITEURL', WP_HOME);
define('WP_CONTENT_DIR', '/app');
define('DISABLE_WP_CRON', true);
define('WP_HTTP_BLOCK_EXTERNAL', true);
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';`;

const WORDPRESS_PLUGIN = `<?php
add_action('wp_loaded', function () {
  global $wpdb;
  if (defined('WP_INSTALLING')) return;
  $path = strtok($_SERVER['REQUEST_URI'], '?');
  if ($path === '/report') $wpdb->query('SELECT SLEEP(${SLOW_SECONDS})');
  if ($path === '/compute') sleep(${SLOW_SECONDS});
  exit(count(get_posts(['s' => $_GET['name'] ?? 'nobody'])) . ' found');
});`;

const WORDPRESS_INSTALLATION = `<?php
define('WP_INSTALLING', true);
function wp_new_blog_notification() {}
require '/usr/share/wordpress/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';
if (!is_blog_installed()) wp_install('Shop', 'admin', 'admin@example.com', false);`;

export function buildWordpressImage(): Promise<string> {
  return build("wordpress", "wordpress,php-cli,php-mysql", {
    "/usr/share/wordpress/wp-config.php": WORDPRESS_SETTINGS,
    "/app/mu-plugins/pages.php": WORDPRESS_PLUGIN,
    "/app/install.php": WORDPRESS_INSTALLATION,
    "/app/php.ini": ["mysqlnd", "mysqli", "ctype"].map((name) => `extension=${name}`).join("\n"),
    "/start": "set -e\nphp8.2 -c /app /app/install.php\nexec php8.2 -c /app -S 0.0.0.0:8000 -t /usr/share/wordpress",
  });
}

/** As in the official image, root logs in through the socket. */
const MARIADB_START = `set -e
mkdir -p /run/mysqld
set -- --no-defaults --user=root --datadir=/data --skip-name-resolve --innodb-log-file-size=8M
[ -d /data/mysql ] || mariadb-install-db "$@" --skip-test-db
echo "CREATE DATABASE IF NOT EXISTS shop;
GRANT ALL ON shop.* TO shop IDENTIFIED BY '$MARIADB_PASSWORD';" >/tmp/init.sql
exec mariadbd "$@" --init-file=/tmp/init.sql`;

export function buildMariadbImage(): Promise<string> {
  return build("mariadb", "mariadb-server,mariadb-client,sed,grep", { "/start": MARIADB_START });
}
