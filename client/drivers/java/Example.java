import cairn.driver.Cluster;
import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Scanner;
import javax.sql.DataSource;

/** Adds 1 to each account whose ID is on a line of standard input. Usage: Example URL */
public final class Example {
    public static void main(String[] arguments) throws SQLException {
        try (Cluster cluster = new Cluster("jdbc:" + arguments[0], Duration.ofSeconds(30), Example::pool)) {
            for (Scanner input = new Scanner(System.in); input.hasNextLong(); ) {
                long account = input.nextLong();
                try (Connection connection = cluster.connection("account", account);
                        PreparedStatement deposit =
                                connection.prepareStatement("UPDATE account SET balance = balance + 1 WHERE id = ?")) {
                    deposit.setLong(1, account);
                    deposit.executeUpdate();
                    System.out.println("ok");
                } catch (SQLException error) {
                    System.out.println("failed: " + error.getMessage().replace('\n', ' '));
                }
            }
        }
    }

    private static DataSource pool(DataSource instance) {
        HikariDataSource pool = new HikariDataSource();
        pool.setDataSource(instance);
        pool.setMinimumIdle(0);
        pool.setConnectionTimeout(2000);
        return pool;
    }
}
