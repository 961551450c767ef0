import com.zaxxer.hikari.HikariDataSource;
import java.sql.SQLException;
import java.util.UUID;
import java.util.concurrent.locks.LockSupport;

/** A shop with two writers and a reader on HikariCP: Shop HOSTS_VARIABLE OPTIONS. */
public class Shop {
    public static void main(String[] words) {
        var writes = pool(words[0], words[1]);
        for (int n = 0; n < 2; n++) {
            new Thread(() -> work(writes, "INSERT INTO orders VALUES (?) ON CONFLICT DO NOTHING")).start();
        }
        work(pool("REPLAB_STANDBY", ""), "SELECT id FROM orders WHERE id = ?");
    }

    static HikariDataSource pool(String hosts, String options) {
        var pool = new HikariDataSource();
        var login = java.net.URI.create(System.getenv("DATABASE_URL")).getUserInfo().split(":");
        pool.setJdbcUrl("jdbc:postgresql://" + System.getenv(hosts) + "/lab?" + options);
        pool.setUsername(login[0]);
        pool.setPassword(login[1]);
        pool.setMaximumPoolSize(2);
        return pool;
    }

    static void work(HikariDataSource pool, String sql) {
        for (var order = UUID.randomUUID(); ; LockSupport.parkNanos(200_000_000)) {
            try (var connection = pool.getConnection(); var statement = connection.prepareStatement(sql)) {
                statement.setString(1, order.toString());
                statement.execute();
                order = UUID.randomUUID();
            } catch (SQLException error) {
                System.out.println(error);
            }
        }
    }
}
