/** The drivers for Node.js and Go come from their registries, so they are built before the test gets a network of its own. */
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { buildInCache } from "#test/support/debian-tree.ts";

const BUILD = String.raw`
node=$1 programs=$2
PATH=$(dirname "$node"):$PATH npm install --silent --ignore-scripts --prefix . pg@8.23.1 mysql2@3.27.0 ioredis@6.2.0
cp "$programs/shop.go" .
go mod init shop
go get github.com/jackc/pgx/v5/pgxpool@v5.13.0 github.com/go-sql-driver/mysql@v1.11.0 github.com/redis/go-redis/v9@v9.24.1
CGO_ENABLED=0 go build -o shop shop.go
`;

export const programs = join(import.meta.dirname, "programs");

/** Resolves with the folder that has `node_modules` and the program `shop`. */
export function buildDrivers(variables: Readonly<Record<string, string>> = {}): Promise<string> {
  const source = hash("sha256", readFileSync(join(programs, "shop.go")));
  return buildInCache("drivers", BUILD, [process.execPath, programs, source], variables);
}
