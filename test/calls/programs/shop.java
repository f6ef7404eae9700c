// A server with the JDBC drivers of PostgreSQL and MariaDB.
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
import java.sql.*;

class Shop {
  public static void main(String[] arguments) throws Exception {
    var env = System.getenv();
    var secret = env.get("SECRET");
    var postgres = DriverManager.getConnection("jdbc:postgresql://127.0.0.1:" + env.get("POSTGRES") + "/postgres", "shop", env.get("PASSWORD"));
    var maria = DriverManager.getConnection("jdbc:mariadb://127.0.0.1:" + env.get("MARIADB") + "/shop?useServerPrepStmts=true", "shop", env.get("PASSWORD"));
    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(env.get("PORT"))), 0);
    server.createContext("/", exchange -> {
      int id = Integer.parseInt(exchange.getRequestURI().getPath().replaceAll(".*/", "")), status = 200;
      try {
        for (var database : new Connection[] {postgres, maria}) {
          try (var select = database.prepareStatement("SELECT name FROM java WHERE id = ? OR name = ?");
              var insert = database.prepareStatement("INSERT INTO notes VALUES (?)")) {
            select.setInt(1, id);
            select.setString(2, secret);
            select.executeQuery();
            for (int count = 0; count < 3; count++) {
              insert.setString(1, secret);
              insert.addBatch();
            }
            insert.executeBatch();
          }
        }
        if (id == 0) postgres.createStatement().execute("INSERT INTO java VALUES (1, $$" + secret + "$$)");
      } catch (SQLException error) {
        status = 500;
      }
      exchange.sendResponseHeaders(status, 0);
      exchange.getResponseBody().write(secret.getBytes());
      exchange.close();
    });
    server.start();
    System.out.println("ready");
  }
}
