# A server with the gems pg, mysql2 and redis.
require "mysql2"
require "pg"
require "redis"
require "webrick"

secret = ENV["SECRET"]
login = { host: "127.0.0.1", password: ENV["PASSWORD"] }
postgres = PG.connect(**login, user: "shop", port: ENV["POSTGRES"], dbname: "postgres")
postgres.prepare("a1", "SELECT name FROM ruby WHERE id = $1 OR name = $2")
maria = Mysql2::Client.new(**login, username: "shop", port: ENV["MARIADB"].to_i, database: "shop")
statement = maria.prepare("SELECT name FROM ruby WHERE id = ? OR name = ?")
cache = Redis.new(**login, port: ENV["REDIS"].to_i)

server = WEBrick::HTTPServer.new(BindAddress: "127.0.0.1", Port: ENV["PORT"].to_i, DoNotReverseLookup: true)
server.mount_proc("/") do |request, response|
  id = File.basename(request.path).to_i
  postgres.exec_prepared("a1", [id, secret])
  statement.execute(id, secret).to_a
  maria.ping
  cache.lpush("list#{secret}", secret)
  cache.brpop("list#{secret}")
  begin
    maria.query("INSERT INTO ruby VALUES (1, '#{maria.escape(secret)}')") if id.zero?
  rescue Mysql2::Error
    postgres.exec_params("INSERT INTO ruby VALUES (1, $1)", [secret])
  end
  response.body = secret
end
puts "ready"
$stdout.flush
server.start
