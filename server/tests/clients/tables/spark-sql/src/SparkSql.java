// A local Spark session with Iceberg REST catalogs, for spark.py. Each input line is a directory, a tab and a statement.
// The result is written to the directory as Parquet, and the reply is a line with `ok` or the error.
//
// Usage: SparkSql CATALOG=URL...

import org.apache.spark.sql.SparkSession;

public final class SparkSql {
    public static void main(String[] catalogs) throws Exception {
        var replies = System.out;
        System.setOut(System.err);
        var builder = SparkSession.builder()
                .master("local[2]")
                .config("spark.driver.host", "127.0.0.1")
                .config("spark.driver.bindAddress", "127.0.0.1")
                .config("spark.ui.enabled", false)
                .config("spark.log.level", "WARN")
                .config("spark.sql.shuffle.partitions", 2)
                .config("spark.sql.session.timeZone", "UTC")
                .config("spark.sql.parquet.outputTimestampType", "TIMESTAMP_MICROS")
                .config("spark.sql.extensions", "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions");
        for (var catalog : catalogs) {
            var parts = catalog.split("=", 2);
            var prefix = "spark.sql.catalog." + parts[0];
            builder.config(prefix, "org.apache.iceberg.spark.SparkCatalog")
                    .config(prefix + ".type", "rest")
                    .config(prefix + ".uri", parts[1])
                    .config(prefix + ".cache-enabled", false);
        }
        try (var spark = builder.getOrCreate()) {
            for (String line; (line = IO.readln()) != null; ) {
                var parts = line.split("\t", 2);
                try {
                    spark.sql(parts[1]).write().parquet(parts[0]);
                    replies.println("ok");
                } catch (Exception error) {
                    error.printStackTrace();
                    replies.println(error.toString().replace('\n', ' '));
                }
            }
        }
    }
}
