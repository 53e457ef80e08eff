// Runs a workload with the JDBC driver at each URL in the arguments, and prints one line of results for each URL.
import java.io.StringReader;
import java.io.StringWriter;
import java.sql.*;
import java.util.*;
import org.postgresql.PGConnection;

public class Workload {
    interface Step {
        Object run(Connection connection) throws Exception;
    }

    static String query(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement(); ResultSet rows = statement.executeQuery(sql)) {
            rows.next();
            return rows.getString(1);
        }
    }

    // The driver sends a batch as a pipeline, and switches to a named statement after five executions.
    static Object batch(Connection connection) throws SQLException {
        connection.createStatement().execute("CREATE TEMP TABLE t (id int PRIMARY KEY, note text)");
        PreparedStatement insert = connection.prepareStatement("INSERT INTO t VALUES (?, ?)");
        for (int id = 0; id < 5000; id++) {
            insert.setInt(1, id);
            insert.setString(2, "x".repeat(id % 300));
            insert.addBatch();
        }
        return Arrays.stream(insert.executeBatch()).sum();
    }

    static Object copy(Connection connection) throws Exception {
        var manager = connection.unwrap(PGConnection.class).getCopyAPI();
        StringWriter rows = new StringWriter();
        manager.copyOut("COPY t TO STDOUT", rows);
        connection.createStatement().execute("TRUNCATE t");
        return manager.copyIn("COPY t FROM STDIN", new StringReader(rows.toString()));
    }

    static Object cursor(Connection connection) throws SQLException {
        connection.setAutoCommit(false);
        Statement statement = connection.createStatement();
        statement.setFetchSize(100);
        long sum = 0;
        for (ResultSet rows = statement.executeQuery("SELECT id FROM t"); rows.next();)
            sum += rows.getInt(1);
        connection.setAutoCommit(true);
        return sum;
    }

    // Large objects use the protocol's function calls.
    static Object largeObject(Connection connection) throws SQLException {
        connection.setAutoCommit(false);
        var manager = connection.unwrap(PGConnection.class).getLargeObjectAPI();
        var object = manager.open(manager.createLO());
        object.write(new byte[100000]);
        int size = object.size();
        connection.rollback();
        connection.setAutoCommit(true);
        return size;
    }

    static Object timeout(Connection connection) throws SQLException {
        Statement statement = connection.createStatement();
        statement.setQueryTimeout(1);
        return statement.execute("SELECT pg_sleep(600)");
    }

    static Object listen(Connection connection) throws SQLException {
        connection.createStatement().execute("LISTEN jdbc; NOTIFY jdbc, 'hello'");
        return connection.unwrap(PGConnection.class).getNotifications(0)[0].getParameter();
    }

    public static void main(String[] urls) throws Exception {
        List<Step> steps = List.of(Workload::batch, Workload::copy, Workload::cursor, Workload::largeObject,
            Workload::timeout, Workload::listen, connection -> query(connection, "SELECT 1 / 0"),
            connection -> query(connection, "SELECT count(*) FROM t"));
        for (String url : urls) {
            List<Object> results = new ArrayList<>();
            try (Connection connection = DriverManager.getConnection(url)) {
                for (Step step : steps) {
                    try {
                        results.add(step.run(connection));
                    } catch (SQLException error) {
                        results.add("error " + error.getSQLState());
                    }
                }
            }
            System.out.println(results);
        }
    }
}
