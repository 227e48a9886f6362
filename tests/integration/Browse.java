import java.sql.*;
import java.time.OffsetDateTime;
import java.util.Arrays;

/** Does through PostgreSQL's JDBC driver what DBeaver does. test_sql_postgres.py checks what it prints. */
public class Browse {
    public static void main(String[] unused) throws SQLException {
        String url = "jdbc:postgresql://" + System.getenv("PGHOST") + ":" + System.getenv("PGPORT") + "/dwd";
        try (Connection link = DriverManager.getConnection(url, System.getenv("PGUSER"), System.getenv("PGPASSWORD"))) {
            link.setClientInfo("ApplicationName", "DBeaver - Main <dwd>");
            browse(link.getMetaData());
            prepare(link);
            fetch(link);
        }
    }

    static void browse(DatabaseMetaData meta) throws SQLException {
        System.out.println("product " + meta.getDatabaseProductName() + " " + meta.getDatabaseMajorVersion());
        show("catalogs", meta.getCatalogs(), "TABLE_CAT");
        show("schemas", meta.getSchemas(), "TABLE_SCHEM");
        show("tables", meta.getTables(null, "public", "objects", new String[] {"TABLE"}), "TABLE_NAME");
        show("columns", meta.getColumns(null, "public", "objects", "size"), "COLUMN_NAME", "TYPE_NAME");
        show("keys", meta.getPrimaryKeys(null, "public", "objects"), "COLUMN_NAME");
        show("indexes", meta.getIndexInfo(null, "public", "objects", false, false), "INDEX_NAME");
        System.out.println("types " + (meta.getTypeInfo().next() && !meta.getSQLKeywords().isEmpty()));
    }

    /** From the sixth time on, the driver uses a named statement and binary results. */
    static void prepare(Connection link) throws SQLException {
        PreparedStatement query = link.prepareStatement("select ? + 1, 1.5::decimal(4,2), ?::timestamptz, ['a', 'b'], {'a': 1}");
        String last = "";
        for (int round = 0; round < 8; round++) {
            query.setLong(1, round);
            query.setObject(2, OffsetDateTime.parse("2026-01-02T04:04:05+01:00"));
            ResultSet row = query.executeQuery();
            row.next();
            last = row.getLong(1) + " " + row.getBigDecimal(2) + " " + row.getObject(3, OffsetDateTime.class) + " "
                + Arrays.toString((Object[]) row.getArray(4).getArray()) + " " + row.getMetaData().getColumnTypeName(5);
        }
        System.out.println("prepared " + last);
    }

    static void fetch(Connection link) throws SQLException {
        link.setReadOnly(true);
        link.setAutoCommit(false);
        Statement query = link.createStatement();
        query.setFetchSize(10);
        System.out.println("fetched " + count(query.executeQuery("select * from range(25)")));
        link.commit();
        link.setAutoCommit(true);
        query.setMaxRows(3);
        System.out.println("limited " + count(query.executeQuery("select * from range(500000)")));
        try {
            query.executeQuery("select * from nothing_here");
        } catch (SQLException error) {
            System.out.println("failed " + error.getSQLState());
        }
    }

    static int count(ResultSet rows) throws SQLException {
        int count = 0;
        while (rows.next()) count++;
        return count;
    }

    static void show(String what, ResultSet rows, String... columns) throws SQLException {
        StringBuilder line = new StringBuilder(what);
        while (rows.next()) for (String column : columns) line.append(' ').append(rows.getString(column));
        System.out.println(line);
    }
}
