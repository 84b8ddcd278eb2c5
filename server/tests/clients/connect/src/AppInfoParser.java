package org.apache.kafka.common.utils;

/** Lets the file connectors of 4.3.0 run in a 4.4 worker, where this class has moved. Remove it with connect-file 4.4. */
public final class AppInfoParser {
    public static String getVersion() {
        return org.apache.kafka.common.utils.internals.AppInfoParser.getVersion();
    }
}
