// Apache Iceberg's own REST handlers over a SQLite catalog. Prints its loopback URL, and serves until its input ends.
//
// Usage: RestCatalog WAREHOUSE_DIRECTORY

import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.CatalogUtil;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.server.ServerConnector;

public final class RestCatalog {
    public static void main(String[] arguments) throws Exception {
        var warehouse = Files.createDirectories(Path.of(arguments[0]).toAbsolutePath());
        // SQLite allows one writer, hence one client.
        var properties = Map.of(
                "uri", "jdbc:sqlite:" + warehouse.resolve("catalog.db"),
                "warehouse", "file://" + warehouse,
                "clients", "1",
                "jdbc.schema-version", "V1");
        var catalog = CatalogUtil.loadCatalog(JdbcCatalog.class.getName(), "test", properties, new Configuration());
        var context = new ServletContextHandler();
        context.addServlet(new RESTCatalogServlet(new RESTCatalogAdapter(catalog)), "/*");
        var server = new Server(new InetSocketAddress("127.0.0.1", 0));
        server.setHandler(context);
        server.start();
        IO.println("http://127.0.0.1:" + ((ServerConnector) server.getConnectors()[0]).getLocalPort());
        System.in.readAllBytes();
        server.stop();
    }
}
