import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { maskHostName, maskName } from "./mask-names.ts";
import { foldPath, grpcShape, LONGEST_TARGET_BYTES, maskPath } from "./mask-path.ts";
import { ShapeCache } from "./shape-cache.ts";

test("a span keeps words and numbers of a path, and counting folds the numbers too", () => {
  const cases = [
    ["/", "/", "/"],
    ["/orders/4711/invoice?token=abc", "/orders/4711/invoice", "/orders/{id}/invoice"],
    ["/api/v2/oauth2/recommendations/", "/api/v2/oauth2/recommendations/", "/api/v2/oauth2/recommendations/"],
    ["/wp-admin/admin-ajax.php#x", "/wp-admin/admin-ajax.php", "/wp-admin/admin-ajax.php"],
    ["/rpc/getUserByID", "/rpc/getUserByID", "/rpc/getUserByID"],
    ["/blog/2027/how-we-moved-house", "/blog/2027/how-we-moved-house", "/blog/{id}/{slug}"],
    ["/days/2027-01-10", "/days/2027-01-10", "/days/{id}"],
    ["/static/logo.png", "/static/logo.png", "/static/*.png"],
    ["/invitations/7b1f6c52-0c0e-4d0b-9a55-3f1d2c4b5a69", "/invitations/(not shown)", "/invitations/{id}"],
    ["/token/refresh/key/abc123", "/token/refresh/key/(not shown)", "/token/refresh/key/{id}"],
    ["/hooks/secret-17", "/hooks/(not shown)", "/hooks/{id}"],
    ["/s/xK9-pQ_2rT", "/s/(not shown)", "/s/{id}"],
    [
      "/healthchecks/oauth2callback/bfiwuvgseewqerzc",
      "/healthchecks/oauth2callback/(not shown)",
      "/healthchecks/oauth2callback/{id}",
    ],
    ["/auth/v1/token/signIn", "/auth/v1/token/signIn", "/auth/v1/token/signIn"],
    ["/s/xK9pQ2rT", "/s/(not shown)", "/s/{id}"],
    ["/users/ann@example.com/cards/4111111111111111", "/users/(not shown)/cards/(not shown)", "/users/{id}/cards/{id}"],
    ["/shop;jsessionid=abc/cart", "/(not shown)/cart", "/{id}/cart"],
    ["http://ann:swordfish@example.com/orders", "/orders", "/orders"],
    ["/orders/ORD-4711/pin/4711", "/orders/ORD-4711/pin/(not shown)", "/orders/{id}/pin/{id}"],
    ["/s/48151623/123-45-6789", "/s/(not shown)/(not shown)", "/s/{id}/{id}"],
    ["/cards/4111-1111-1111-1111", "/cards/(not shown)", "/cards/{id}"],
    ["/confirm-your-subscription-xK9-pQ_2rT", "/(not shown)", "/{id}"],
    ["/a/b/c/d/e/f/g/h/i/j", "/a/b/c/d/e/f/g/h/i/j", "/a/b/c/d/e/f/g/h/*"],
  ] as const;
  assert.deepEqual(
    cases.map(([target]) => [target, maskPath(target), foldPath(maskPath(target) ?? "")]),
    cases,
  );
  assert.equal(maskPath("example.com:443"), undefined);
});

test("the paths and hosts of common programs stay readable", () => {
  const paths = `/customers /api/v2/orders /xmlrpc.php /wp-login.php /wp-json/wp/v2/posts /wp-content/uploads /checkout
    /dashboard /feedback /actuator/prometheus /.well-known/openid-configuration /swagger-ui/index.html /phpmyadmin
    /rails/active_storage/representations /admin/jsi18n /socket.io /graphql /healthz /api/TodoItems /WeatherForecast
    /apis/apps/v1beta1/namespaces /en-US/e2e-tests /favicon.ico /bestellungen/warenkorb /utilisateurs /productos`.split(
    /\s+/,
  );
  assert.deepEqual(paths.map(maskPath), paths);
  const hosts =
    `sqs.eu-central-1.amazonaws.com storage.googleapis.com api.sendgrid.com cdn.jsdelivr.net api.wordpress.org
    raw.githubusercontent.com events.pagerduty.com login.microsoftonline.com elasticsearch`.split(/\s+/);
  assert.deepEqual(hosts.map(maskHostName), hosts);
});

test("random tokens of any alphabet and of 8 to 64 characters leave paths, hosts, methods and names of databases", () => {
  const [small, digits] = ["abcdefghijklmnopqrstuvwxyz", "0123456789"];
  const capital = small.toUpperCase();
  const base62 = small + capital + digits;
  const alphabets = [small, capital, digits, `${digits}abcdef`, small + digits, small + capital, base62, `${base62}-_`];
  const tokens = alphabets.flatMap((alphabet) =>
    [8, 9, 10, 12, 16, 20, 32, 64].flatMap((length) =>
      Array.from({ length: 16 }, (_, index) => {
        const bytes = createHash("sha512").update(`${alphabet} ${length} ${index}`).digest().subarray(0, length);
        return Array.from(bytes, (byte) => alphabet.charAt(byte % alphabet.length)).join("");
      }),
    ),
  );
  const shapes = new ShapeCache();
  const shownOf = (token: string) => [
    ...[`/s/${token}`, `/files/${token}.json`, `/download/report-${token}/view`].map(maskPath),
    maskHostName(`${token}.example.com`),
    grpcShape(shapes, `/shop.${token}/Get`).text,
    maskName(token),
  ];
  assert.deepEqual(
    tokens.filter((token) => shownOf(token).join().toLowerCase().includes(token.toLowerCase())),
    [],
  );
});

test("the beginning of a token at the end of a cut path is hidden", () => {
  const target = `${"/files".repeat(84)}/k7abcdefgh123456`.slice(0, LONGEST_TARGET_BYTES);
  assert.doesNotMatch(maskPath(target) ?? "k7", /k7/);
});

test("names of methods, hosts and databases lose what is generated", () => {
  const shapes = new ShapeCache();
  assert.equal(grpcShape(shapes, "/shop.v1beta1.Orders/GetOrder").text, "shop.v1beta1.Orders/GetOrder");
  assert.equal(grpcShape(shapes, "/shop.Orders/a81f03c9d2").text, "_OTHER");
  assert.equal(maskHostName("API.stripe.com"), "api.stripe.com");
  assert.equal(maskHostName("a81f03c9d2.s3.eu-west-1.example.com"), "*.s3.eu-west-1.example.com");
  assert.equal(maskHostName("two words"), undefined);
  assert.deepEqual(
    ["shop-prod", "tenant_40213_orders", "a b"].map((name) => maskName(name)),
    ["shop-prod", "tenant_?_orders", "?"],
  );
});
